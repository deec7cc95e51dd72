{{- if .Values.networkPolicy.create }}
{{- $hosts := include "pollux.labels" (list . "host") | fromYaml | toJson }}
{{- $admitExposed := .Values.networkPolicy.admitExposed }}
{{- if not (kindIs "bool" $admitExposed) }}
{{- $admitExposed = eq (toJson .Values.networkPolicy.clients) `[{"podSelector":{}}]` }}
{{- /* An upgrade opens nothing that was closed. The policy of chart 0.4.0 has no annotation, and was closed. */}}
{{- $found := lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace (include "pollux.name" .) }}
{{- $seesNothing := empty (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if and .Release.IsUpgrade (or $found $seesNothing) }}
{{- $admitExposed = and $admitExposed (eq (dig "metadata" "annotations" "pollux.dev/admit-exposed" "" $found) "true") }}
{{- end }}
{{- end }}
# The operator adds a policy that names each port in use, for network plugins that ignore endPort.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "pollux.metadata" (list . "host" (include "pollux.name" .) (dict "pollux.dev/admit-exposed" $admitExposed)) }}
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
        {{- if $.Values.tlsSecret }}
        - { port: 8400, endPort: 8999 }
        {{- end }}
        # The nodes of the cluster edition, for cluster-aware clients.
        - { port: 16400, endPort: 19999 }
    {{- end }}
    {{- with .Values.networkPolicy.console }}
    - from: {{ toJson . }}
      ports: [{ port: 7379 }]
    {{- end }}
{{- end }}
