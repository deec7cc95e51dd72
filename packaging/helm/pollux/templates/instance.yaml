{{- if .Values.instance.create }}
{{- $generated := dict "passwordSecret" (dict "name" (printf "%s-password" .Release.Name)) }}
apiVersion: pollux.dev/v1alpha1
kind: PolluxInstance
metadata:
  name: {{ .Release.Name }}
  # `helm uninstall` deletes no data.
  annotations: { helm.sh/resource-policy: keep }
spec: {{ merge (deepCopy .Values.instance.spec) $generated | toJson }}
{{- if not .Values.instance.spec.passwordSecret }}
---
{{ include "pollux.secret" (list . "password" "password") }}
{{- end }}
{{- end }}
