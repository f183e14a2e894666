apiVersion: v2
name: varve
description: A Prometheus-compatible metrics cluster
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
