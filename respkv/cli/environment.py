"""Filters out Kubernetes Service variables that collide with `RESPKV_*` options."""

import os


def drop_service_variables() -> list[str]:
    """Remove Kubernetes Service variables from the environment; return them as NAME=VALUE.

    For a Service named respkv, Kubernetes sets RESPKV_PORT=tcp://10.0.0.7:6379 in every pod. For
    one named respkv-cluster, it sets RESPKV_CLUSTER_PORT.
    """
    names = [
        name
        for name, value in os.environ.items()
        if name.startswith("RESPKV_") and name.endswith("_PORT") and "://" in value
    ]
    return [f"{name}={os.environ.pop(name)}" for name in names]
