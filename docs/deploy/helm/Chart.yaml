apiVersion: v2
name: respkv
description: A Redis-compatible server that never loses a write it acknowledged
type: application
version: 0.2.0
kubeVersion: ">=1.27.0-0"
