{{/* Takes a list: the root, and the name of a component. */}}
{{- define "pollux.labels" -}}
app.kubernetes.io/name: pollux
app.kubernetes.io/instance: {{ (first .).Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The arguments with which hosts and operator find the cluster. */}}
{{- define "pollux.clusterArguments" -}}
{{- $peers := list }}
{{- range until (int .Values.configServers) }}
{{- $peers = append $peers (printf "%s-%d.%s-hosts" $.Release.Name . $.Release.Name) }}
{{- end -}}
- --peers={{ join "," $peers }}
- --secret-file=/run/secrets/pollux/secret
{{- end }}

{{- define "pollux.joinSecret" -}}
name: join
secret:
  secretName: {{ .Values.joinSecret | default (printf "%s-join" .Release.Name) }}
{{- end }}

{{- define "pollux.pod" -}}
# The variables of Services would begin with POLLUX_, as those of the program do.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ quote .Values.priorityClassName }}
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "pollux.container" -}}
{{- $repository := required "image.repository must name your image: see docs/kubernetes.md" .Values.image.repository -}}
image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A random Secret that outlives upgrades and the release, as the volumes do. Takes a list: root, suffix, key. */}}
{{- define "pollux.secret" -}}
{{- $release := (first .).Release }}
{{- $name := printf "%s-%s" $release.Name (index . 1) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations: { helm.sh/resource-policy: keep }
data:
  {{ last . }}: {{ lookup "v1" "Secret" $release.Namespace $name | dig "data" (last .) (randAlphaNum 48 | b64enc) }}
{{- end }}
