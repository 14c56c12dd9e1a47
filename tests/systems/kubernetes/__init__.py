"""The Helm chart under Kubernetes' own API server and controllers. `make kubernetes` runs the files `check_*.py`."""
