apiVersion: v2
name: varve
description: A Prometheus-compatible metrics cluster
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
