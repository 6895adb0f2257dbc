{{- /* One set for each coordinator, so that a pod mounts only its own keys and all start in parallel. */}}
{{- range $id := .Values.coordinators }}
{{- $name := printf "%s-%v" $.Release.Name $id }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
spec:
  # A second replica would sign with the same key.
  replicas: 1
  serviceName: {{ $name }}
  # Otherwise `helm upgrade` would restart all coordinators at once.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels:
      {{- include "quorate.labels" $ | nindent 6 }}
      quorate/coordinator: {{ $id | quote }}
  template:
    metadata:
      labels:
        {{- include "quorate.labels" $ | nindent 8 }}
        quorate/coordinator: {{ $id | quote }}
      annotations: {{ toJson $.Values.podAnnotations }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson $.Values.imagePullSecrets }}
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      priorityClassName: {{ include "quorate.priorityClass" $ | quote }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      {{- if $.Values.separateNodes }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorate.labels" $ | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.labels" $ | nindent 14 }}
      initContainers:
        - name: store
          image: {{ $.Values.toolsImage | quote }}
          command:
            - sh
            - -ec
            - |
              cd /var/lib/quorate
              [ ! -e data ] || exit 0
              if [ ! -e /store/data.tar.gz ]; then
                echo "The volume has no store. Before the first start, create the secret {{ $name }}-store."
                echo "If this coordinator has ever run, do not: it could sign twice. Replace it; see quorate join --help."
                exit 1
              fi
              rm -rf unpacked
              mkdir unpacked
              tar -xzf /store/data.tar.gz -C unpacked
              sync
              mv unpacked/data data
              rmdir unpacked
          securityContext: {{- include "quorate.containerSecurity" $ | nindent 12 }}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: state, mountPath: /var/lib/quorate }
            - { name: store, mountPath: /store, readOnly: true }
      containers:
        - name: coordinator
          image: {{ printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: [coordinator, run, --config, /etc/quorate/coordinator/coordinator.toml]
          env:
            - { name: QUORATE__DATA_DIR, value: /var/lib/quorate/data }
            # A service's address is not the pod's.
            - { name: QUORATE__LISTEN, value: "0.0.0.0:{{ $.Values.service.port }}" }
            - { name: QUORATE__PEER_LISTEN, value: "0.0.0.0:{{ add1 $.Values.service.port }}" }
            # Kubernetes gives secrets and volumes to the pod's group.
            - { name: QUORATE_TRUST_GROUP, value: "1" }
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: clients, containerPort: {{ $.Values.service.port }} }
            - { name: peers, containerPort: {{ add1 $.Values.service.port }} }
          # /livez never depends on a quorum.
          startupProbe:
            httpGet: { path: /livez, port: clients, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: clients, scheme: HTTPS }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: "/readyz?exclude=hosts", port: clients, scheme: HTTPS }
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext: {{- include "quorate.containerSecurity" $ | nindent 12 }}
          resources: {{ toJson $.Values.resources }}
          volumeMounts:
            - { name: keys, mountPath: /etc/quorate/coordinator, readOnly: true }
            - { name: state, mountPath: /var/lib/quorate }
        # The coordinator's image has no tar, which `kubectl cp` needs for the files of `quorate recover`.
        - name: files
          image: {{ $.Values.toolsImage | quote }}
          command: [sh, -c, "trap exit TERM; while :; do sleep 86400 & wait; done"]
          securityContext: {{- include "quorate.containerSecurity" $ | nindent 12 }}
          resources:
            requests: { cpu: 1m, memory: 64Mi }
            limits: { memory: 64Mi }
          volumeMounts:
            - { name: state, mountPath: /var/lib/quorate }
      volumes:
        - { name: keys, secret: { secretName: {{ $name }}, defaultMode: 0440 } }
        - { name: store, secret: { secretName: {{ $name }}-store, defaultMode: 0440, optional: true } }
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $.Values.storage.size | quote }} }
{{- end }}
