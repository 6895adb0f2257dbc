# The ids of the coordinators that run here. Coordinator N needs the secret RELEASE-N with the files of its folder, and
# for its first start the secret RELEASE-N-store. This list does not change the quorum; only the charter does.
coordinators: [1, 2, 3]

image:
  repository: quorate
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent
# An image with sh and tar. It unpacks the first store, and lets `kubectl cp` reach the volume.
toolsImage: busybox:1.37
imagePullSecrets: []

# Each coordinator has its own service, RELEASE-N. Agents and operators outside Kubernetes need LoadBalancer.
service:
  type: ClusterIP
  annotations: {}
  # `quorate init --port`. The peer port is the next one.
  port: 7700

storage:
  # Above the store's quota, which is 2 GiB by default.
  size: 8Gi
  # The cluster's default class if empty.
  className: ""

# The CPU request is the coordinator's weight on a saturated node. A pod that stays within its memory request is evicted
# last. Set no CPU limit: it would give the class Guaranteed, but also throttle elections.
resources:
  requests: { cpu: 500m, memory: 512Mi }
  limits: { memory: 512Mi }

# One coordinator on each node. Turn this off only for a trial.
separateNodes: true
nodeSelector: {}
tolerations: []
# The chart creates a PriorityClass with this value, which needs a cluster-wide permission. 0 creates none.
priority: 1000000
# An existing class to use instead.
priorityClassName: ""
podAnnotations: {}
# More variables, such as { name: QUORATE_LOG, value: debug }.
env: []
