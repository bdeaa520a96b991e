apiVersion: v2
name: handfast
description: A transaction coordinator, as one node on a volume or as a cluster on PostgreSQL
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.25.0-0"
