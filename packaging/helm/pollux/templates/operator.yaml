{{- $labels := include "pollux.labels" (list . "operator") | fromYaml | toJson }}
{{- $name := printf "%s-operator" .Release.Name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  # Both pods write the EndpointSlices, so the loss of a node with a master and an operator delays no client.
  replicas: {{ min 2 .Values.hosts }}
  strategy:
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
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
            - --stateful-set={{ .Release.Name }}
          resources: {{ toJson .Values.operator.resources }}
          volumeMounts:
            - { name: join, mountPath: /run/secrets/pollux, readOnly: true }
      volumes:
        - {{ include "pollux.joinSecret" . | fromYaml | toJson }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
rules:
  - { apiGroups: [pollux.dev], resources: [polluxinstances, polluxrestores], verbs: [get, list, watch] }
  - { apiGroups: [pollux.dev], resources: [polluxinstances, polluxinstances/status, polluxrestores/status], verbs: [patch] }
  - { apiGroups: [""], resources: [secrets], verbs: [get] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [services], verbs: [get, create, patch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, create, patch, delete] }
  - { apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [{{ $name }}], verbs: [get, update] }
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ .Release.Name }}], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: {{ $name }}
