apiVersion: v2
name: sojourn
description: A session store for web applications in one or several regions
type: application
version: 0.7.0
appVersion: "0.7.0"
# From then on a pod can wait before it stops without a shell in its image.
kubeVersion: ">=1.30.0-0"
