apiVersion: v2
name: quorate
description: The coordinators of Quorate, a Raft-replicated recovery coordinator
type: application
version: 0.1.3
appVersion: 0.1.3
kubeVersion: ">=1.25.0-0"
