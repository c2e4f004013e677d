"""The common part of the workers of checkout. Their arguments are the target, the address of the services and a version."""

import sys

import httpx

import quorate

target, services, version = sys.argv[1:]
app = quorate.App(strict=True, outage_wait="10m")


def post(path, body):
    return httpx.post(services + path, json=body, timeout=None).raise_for_status().json()


pay = app.effect(f"pay:{target}", lambda cart: post("/pay", cart))
