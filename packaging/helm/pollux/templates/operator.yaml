{{- $labels := include "pollux.labels" (list . "operator") | fromYaml | toJson }}
{{- $set := include "pollux.name" . }}
{{- $name := print $set "-operator" }}
apiVersion: apps/v1
kind: Deployment
{{ include "pollux.metadata" (list . "operator" $name) }}
spec:
  # Both pods write the EndpointSlices, so the loss of a node with a master and an operator delays no client.
  replicas: {{ min 2 .Values.hosts }}
  strategy:
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "pollux.strings" (list .Values.commonLabels .Values.operator.podLabels (fromJson $labels)) }}
      annotations: {{ include "pollux.strings" (list .Values.operator.podAnnotations) }}
    spec:
      {{- include "pollux.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      {{- if .Values.separateNodes }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
      {{- end }}
      containers:
        - name: operator
          {{- include "pollux.container" . | nindent 10 }}
          command: [pollux-operator, run]
          args:
            {{- include "pollux.clusterArguments" . | nindent 12 }}
            - --stateful-set={{ $set }}
          {{- if or .Values.operator.env (not .Values.joinSecret) }}
          env:
            {{- if not .Values.joinSecret }}
            - { name: POLLUX_CREATE_SECRET, value: {{ include "pollux.joinSecret" . }} }
            {{- end }}
            {{- range .Values.operator.env }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
          resources: {{ toJson .Values.operator.resources }}
          volumeMounts:
            - { name: join, mountPath: /run/secrets/pollux, readOnly: true }
      volumes:
        - { name: join, secret: { secretName: {{ include "pollux.joinSecret" . }}, optional: {{ not .Values.joinSecret }} } }
---
apiVersion: v1
kind: ServiceAccount
{{ include "pollux.metadata" (list . "operator" $name) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "pollux.metadata" (list . "operator" $name) }}
rules:
  - { apiGroups: [pollux.dev], resources: [polluxinstances, polluxrestores], verbs: [get, list, watch] }
  - { apiGroups: [pollux.dev], resources: [polluxinstances, polluxinstances/status, polluxrestores/status], verbs: [patch] }
  - { apiGroups: [""], resources: [secrets], verbs: [get, create] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods], resourceNames: [{{ range until (int .Values.hosts) }}{{ $set }}-{{ . }}, {{ end }}], verbs: [delete] }
  - { apiGroups: [""], resources: [namespaces], verbs: [get] }
  - { apiGroups: [""], resources: [configmaps], verbs: [create] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $set }}-instances], verbs: [get, update] }
  - { apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [{{ $set }}], verbs: [get] }
  - { apiGroups: [networking.k8s.io], resources: [networkpolicies], resourceNames: [{{ $set }}-instances], verbs: [get, create, patch] }
  - { apiGroups: [""], resources: [services], verbs: [get, list, create, patch, delete] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, create, patch, delete] }
  {{- if include "pollux.isOpenShift" . }}
  # Without this right, OpenShift refuses the addresses of pods in an EndpointSlice.
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices/restricted], verbs: [create] }
  {{- end }}
  - { apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $set }}], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "pollux.metadata" (list . "operator" $name) }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
