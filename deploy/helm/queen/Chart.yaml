apiVersion: v2
name: queen
description: A durable, transactional message broker, as a Raft cluster
type: application
version: 0.3.0
appVersion: 0.3.0
# For the sleep action of the preStop hook.
kubeVersion: ">=1.30.0-0"
