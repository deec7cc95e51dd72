{{- if .Values.networkPolicy.create }}
{{- $hosts := include "pollux.labels" (list . "host") | fromYaml | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: {{ $hosts }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ $hosts }}
    - from:
        - podSelector:
            matchLabels: {{ include "pollux.labels" (list . "operator") | fromYaml | toJson }}
      ports: [{ port: 7378 }, { port: 7379 }]
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        - { port: 6400, endPort: 6999 }
        # The nodes of the cluster edition, for cluster-aware clients.
        - { port: 16400, endPort: 19999 }
    {{- end }}
    {{- with .Values.networkPolicy.console }}
    - from: {{ toJson . }}
      ports: [{ port: 7379 }]
    {{- end }}
{{- end }}
