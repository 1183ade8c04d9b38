"""Stands in for a kubelet: runs each pod as a process, probes it, and reports its status.

    kubelet.py API_SERVER BINARY

A pod named NAME-N gets the address 127.0.1.N+1, and a volume claim or a secret is a folder in ./volumes. A pod does not run while there is a
file ./broken/POD. The file ./events gets a line whenever a running pod is stopped on request: its name, and how many others were ready.
./POD.env has the variables of a pod.
"""

import base64
import json
import os
import ssl
import subprocess
import sys
import time
import urllib.request

server, binary = sys.argv[1:]
PODS = "/api/v1/namespaces/default/pods"
# The test's API server has a self-signed certificate, and a kubelet's probes verify no certificates.
opener = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)
processes, reported, stopping = {}, {}, set()


def call(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer secret", "Content-Type": kind}
    request = urllib.request.Request(server + path, body and json.dumps(body).encode(), headers, method=method)
    return json.load(opener.open(request, timeout=30))


def address(pod):
    return f"127.0.1.{int(pod['metadata']['name'].rsplit('-', 1)[1]) + 1}"


def mount_secret(source):
    """As a kubelet does: each file is a link through `..data`, and that link is replaced when the secret changes."""
    secret = call("GET", f"/api/v1/namespaces/default/secrets/{source['secretName']}")
    folder, version = f"volumes/{source['secretName']}", f"..{secret['metadata']['resourceVersion']}"
    if not os.path.exists(f"{folder}/{version}"):
        os.makedirs(f"{folder}/{version}")
        for name, data in secret["data"].items():
            with open(f"{folder}/{version}/{name}", "wb") as file:
                file.write(base64.b64decode(data))
                os.fchmod(file.fileno(), source["defaultMode"])
            if not os.path.islink(f"{folder}/{name}"):
                os.symlink(f"..data/{name}", f"{folder}/{name}")
        os.symlink(version, f"{folder}/..new")
        os.replace(f"{folder}/..new", f"{folder}/..data")


def folder_of(volume):
    name = volume["secret"]["secretName"] if "secret" in volume else volume["persistentVolumeClaim"]["claimName"]
    return f"volumes/{name}"


def start(pod):
    name, (container,) = pod["metadata"]["name"], pod["spec"]["containers"]
    folders = {volume["name"]: folder_of(volume) for volume in pod["spec"]["volumes"]}

    def here(value):
        for mount in container["volumeMounts"]:
            folder = folders[mount["name"]]
            os.makedirs(folder, exist_ok=True)
            if value.startswith(mount["mountPath"]):
                return folder + value.removeprefix(mount["mountPath"])
        return address(pod) + value if value.startswith(":") else value.replace("$(QUORATE_NAME)", name)

    # The timeouts suit a busy machine.
    variables = {"QUORATE_ELECTION_TIMEOUT_MIN_MS": "1000", "QUORATE_ELECTION_TIMEOUT_MAX_MS": "2000"}
    variables |= {variable["name"]: here(variable.get("value", name)) for variable in container.get("env", [])}
    with open(f"{name}.env", "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in variables.items())
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen([binary, *map(here, container.get("args", []))], env=variables, stdout=log, stderr=log)


def is_ready(pod):
    (container,) = pod["spec"]["containers"]
    if "readinessProbe" not in container:
        return False
    probe = container["readinessProbe"]["httpGet"]
    (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
    try:
        return opener.open(f"{probe['scheme'].lower()}://{address(pod)}:{port}{probe['path']}", timeout=2).status == 200
    except OSError:
        return False


def report(pod, phase, ready):
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    if reported.get(uid) != (phase, ready):
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready)}]}
        call("PATCH", f"{PODS}/{name}/status", {"metadata": {"uid": uid}, "status": status})
        reported[uid] = (phase, ready)


def end(pod, pods):
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    process = processes.get(uid)
    if process is None or process.poll() is not None:
        call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
    elif uid not in stopping:
        others = [other for other in pods if "deletionTimestamp" not in other["metadata"] and is_ready(other)]
        with open("events", "a") as events:
            print(name, len(others), file=events)
        stopping.add(uid)
        process.terminate()


def tend(pod):
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    process = processes.get(uid)
    for volume in pod["spec"]["volumes"]:
        if "secret" in volume:
            mount_secret(volume["secret"])
    if "nodeName" not in pod["spec"]:
        call("POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": "machine"}})
    elif os.path.exists(f"broken/{name}"):
        if process is not None:
            process.kill()
            process.wait()
        report(pod, "Running", False)
    elif process is not None and process.poll() is None:
        report(pod, "Running", is_ready(pod))
    elif process is not None and pod["spec"]["restartPolicy"] == "Never":
        report(pod, "Failed" if process.returncode else "Succeeded", False)
    else:
        processes[uid] = start(pod)
        report(pod, "Running", False)


try:
    while not os.path.exists("end"):
        time.sleep(0.5)
        try:
            pods = call("GET", PODS)["items"]
            for pod in pods:
                end(pod, pods) if "deletionTimestamp" in pod["metadata"] else tend(pod)
        except OSError as error:
            print(error, flush=True)
finally:
    for process in processes.values():
        process.kill()
