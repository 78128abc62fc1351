apiVersion: v2
name: shoal
description: A Redis-compatible cluster that forms, repairs and rebalances itself
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.25.0-0"
keywords: [redis, valkey, cluster, sentinel]
