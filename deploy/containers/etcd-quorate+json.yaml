# A kubeadm patch that puts the gate in front of etcd, inside its container. kubeadm reads the target and the
# type of a patch from the file's name. Give its folder to every `kubeadm upgrade` and `kubeadm join`.
#
# The first operation refuses a manifest that has the gate already.
- { op: test, path: /spec/containers/0/command/0, value: etcd }
- { op: add, path: /spec/containers/0/command/0, value: /usr/bin/quorate }
- { op: add, path: /spec/containers/0/command/1, value: gate }
- { op: add, path: /spec/containers/0/command/2, value: --config=/etc/quorate/agent/agent.toml }
# Nobody can add this flag to one start of a pod. The startup probe allows the gate the same time.
- { op: add, path: /spec/containers/0/command/3, value: --wait-for-permit=30m }
- { op: add, path: /spec/containers/0/command/4, value: -- }
- { op: add, path: /spec/containers/0/startupProbe/failureThreshold, value: 204 }
- op: add
  path: /spec/containers/0/volumeMounts/-
  value: { name: quorate-program, mountPath: /usr/bin/quorate, readOnly: true }
- op: add
  path: /spec/containers/0/volumeMounts/-
  value: { name: quorate-config, mountPath: /etc/quorate/agent, readOnly: true }
- op: add
  path: /spec/containers/0/volumeMounts/-
  value: { name: quorate-state, mountPath: /var/lib/quorate-agent }
- op: add
  path: /spec/volumes/-
  value: { name: quorate-program, hostPath: { path: /usr/bin/quorate, type: File } }
- op: add
  path: /spec/volumes/-
  value: { name: quorate-config, hostPath: { path: /etc/quorate/agent, type: Directory } }
- op: add
  path: /spec/volumes/-
  value: { name: quorate-state, hostPath: { path: /var/lib/quorate-agent, type: Directory } }
