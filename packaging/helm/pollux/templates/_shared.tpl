{{/* `helm upgrade --reuse-values` brings no new defaults, so each value that 0.4.0 lacks may be missing. */}}

{{/* The name of the StatefulSet. All other names begin with this name. */}}
{{- define "pollux.name" -}}
{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | uniq | join "-") }}
{{- end }}

{{- define "pollux.instanceName" -}}
{{ .Values.instance.name | default (include "pollux.name" .) }}
{{- end }}

{{/* Not empty on OpenShift. */}}
{{- define "pollux.isOpenShift" -}}
{{- $found := .Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- if kindIs "bool" .Values.openShift | ternary .Values.openShift $found }}yes{{ end }}
{{- end }}

{{/* Merges a list of maps into a map of strings. Later maps win. */}}
{{- define "pollux.strings" -}}
{{- $all := dict }}
{{- range compact . }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $all $key (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Takes a list: the defaults, and the fields of the user. A field that is null removes its default. */}}
{{- define "pollux.overlay" -}}
{{- $all := first . }}
{{- range $key, $value := last . }}
{{- $all = kindIs "invalid" $value | ternary (omit $all $key) (set $all $key $value) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The labels of selectors, which can never change. Takes a list: the root, and the name of a component. */}}
{{- define "pollux.labels" -}}
app.kubernetes.io/name: pollux
app.kubernetes.io/instance: {{ quote (first .).Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes a list: the root, a component, the name of the object, and optionally its annotations and further labels. */}}
{{- define "pollux.metadata" -}}
{{- $root := first . }}
{{- $optional := concat (slice . 3) (list dict dict) }}
{{- $chart := printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- $origin := dict "helm.sh/chart" $chart "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service }}
{{- $own := include "pollux.labels" (slice . 0 2) | fromYaml -}}
metadata:
  name: {{ index . 2 | quote }}
  namespace: {{ quote $root.Release.Namespace }}
  labels: {{ include "pollux.strings" (list $origin $root.Values.commonLabels $own (index $optional 1)) }}
  annotations: {{ include "pollux.strings" (list $root.Values.commonAnnotations (first $optional)) }}
{{- end }}

{{/* The arguments with which hosts and operator find the cluster. */}}
{{- define "pollux.clusterArguments" -}}
{{- $name := include "pollux.name" . }}
{{- $peers := list }}
{{- range until (int .Values.configServers) }}
{{- $peers = append $peers (printf "%s-%d.%s-hosts" $name . $name) }}
{{- end -}}
- --peers={{ join "," $peers }}
- --secret-file=/run/secrets/pollux/secret
{{- end }}

{{- define "pollux.joinSecret" -}}
{{ .Values.joinSecret | default (printf "%s-join" (include "pollux.name" .)) | quote }}
{{- end }}

{{- define "pollux.pod" -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not (include "pollux.isOpenShift" .) }}
{{- $security = merge $security (dict "runAsUser" 999 "runAsGroup" 999 "fsGroup" 999) }}
{{- end -}}
# The variables of Services would begin with POLLUX_, as those of the program do.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ quote .Values.priorityClassName }}
securityContext: {{ include "pollux.overlay" (list $security .Values.podSecurityContext) }}
{{- end }}

{{- define "pollux.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
{{- $repository := required "image.repository must name your image: see docs/guides/kubernetes.md" .Values.image.repository -}}
image: "{{ $repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ include "pollux.overlay" (list $security .Values.securityContext) }}
{{- end }}
