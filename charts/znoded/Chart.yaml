apiVersion: v2
name: znoded
description: A coordination service for ZooKeeper clients
type: application
version: 0.11.0
appVersion: "0.11.0"
kubeVersion: ">=1.25.0-0"
