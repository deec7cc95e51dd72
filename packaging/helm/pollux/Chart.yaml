apiVersion: v2
name: pollux
description: A highly available, Redis-compatible in-memory database
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
