apiVersion: v2
name: quorate
description: A replicated key-value store with etcd's API
type: application
version: 0.1.0
appVersion: 0.1.0
# The pods use the preStop action `sleep`.
kubeVersion: ">=1.30.0-0"
keywords: [etcd, raft, key-value]
