apiVersion: v2
name: rekindle
description: A Redis-compatible in-memory data server, behind one address that always reaches the primary
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.25.0-0"
keywords: [redis, valkey, database]
