"""Stands in for a kubelet: runs each pod as a process, probes it, and reports its status.

    kubelet.py API_SERVER BINARY

The pod of a StatefulSet gets its address from /etc/hosts, and a volume claim is a folder in ./volumes. A claim is bound
when a pod uses it. A pod does not run while there is a file ./broken/POD. The file ./events gets a line whenever a
running pod is stopped on request: its name, and how many others of its StatefulSet were ready. ./POD.env has the
variables of a pod. An image with the tag `released` is the binary that the variable RELEASE names.
"""

import base64
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request

server, binary = sys.argv[1:]
NAMESPACE = "/api/v1/namespaces/default"
PODS = f"{NAMESPACE}/pods"
# The test's API server has a self-signed certificate, and a kubelet's probes verify no certificates.
opener = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context())
)
# For each pod's uid, the processes by the names of their containers.
processes, reported, stopping = {}, {}, set()


def call(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer secret", "Content-Type": kind}
    request = urllib.request.Request(server + path, body and json.dumps(body).encode(), headers, method=method)
    return json.load(opener.open(request, timeout=30))


def address(pod):
    return socket.gethostbyname(f"{pod['spec']['hostname']}.{pod['spec']['subdomain']}")


def folder_of(pod, volume):
    if "persistentVolumeClaim" not in volume:
        return f"mounts/{pod['metadata']['uid']}/{volume['name']}"
    return f"volumes/{volume['persistentVolumeClaim']['claimName']}"


def mount_secret(folder, source):
    """As a kubelet does: each file is a link through `..data`, and that link is replaced when the secret changes."""
    secret = call("GET", f"{NAMESPACE}/secrets/{source['secretName']}")
    version = f"..{secret['metadata']['resourceVersion']}"
    if "data" not in secret:
        raise OSError(f"the secret {source['secretName']} is still empty")
    if not os.path.exists(f"{folder}/{version}"):
        files = {item["path"]: secret["data"][item["key"]] for item in source.get("items", [])} or secret["data"]
        os.makedirs(f"{folder}/{version}")
        for name, data in files.items():
            with open(f"{folder}/{version}/{name}", "wb") as file:
                file.write(base64.b64decode(data))
                os.fchmod(file.fileno(), source["defaultMode"])
            if not os.path.islink(f"{folder}/{name}"):
                os.symlink(f"..data/{name}", f"{folder}/{name}")
        os.symlink(version, f"{folder}/..new")
        os.replace(f"{folder}/..new", f"{folder}/..data")


def mount_claim(folder, source):
    call("PATCH", f"{NAMESPACE}/persistentvolumeclaims/{source['claimName']}/status", {"status": {"phase": "Bound"}})
    os.makedirs(folder, exist_ok=True)


def variables_of(pod, container):
    """Read at every start of a container. A later source overrides an earlier one."""
    variables = {}
    for source in container.get("envFrom", []):
        try:
            variables |= call("GET", f"{NAMESPACE}/configmaps/{source['configMapRef']['name']}")["data"]
        except urllib.error.HTTPError as error:
            if error.code != 404 or not source["configMapRef"].get("optional"):
                raise
    for variable in container.get("env", []):
        if "valueFrom" in variable:
            value = pod["metadata"][variable["valueFrom"]["fieldRef"]["fieldPath"].removeprefix("metadata.")]
        else:
            value = variable["value"]
        variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), value)
    return variables


def start(pod, container):
    name, folders = pod["metadata"]["name"], {}
    for volume in pod["spec"].get("volumes", []):
        folders[volume["name"]] = folder_of(pod, volume)
        if "persistentVolumeClaim" in volume:
            mount_claim(folders[volume["name"]], volume["persistentVolumeClaim"])
        elif "emptyDir" in volume:
            os.makedirs(folders[volume["name"]], exist_ok=True)

    def here(value):
        for mount in container.get("volumeMounts", []):
            if value.startswith(mount["mountPath"]):
                return folders[mount["name"]] + value.removeprefix(mount["mountPath"])
        return address(pod) + value if value.startswith(":") and "subdomain" in pod["spec"] else value

    # The timeouts suit a busy machine.
    variables = {"QUORATE_ELECTION_TIMEOUT_MIN_MS": "1000", "QUORATE_ELECTION_TIMEOUT_MAX_MS": "2000"}
    variables |= {key: here(value) for key, value in variables_of(pod, container).items()}
    with open(f"{name}.env", "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in variables.items())
    image = os.environ["RELEASE"] if container["image"].endswith(":released") else binary
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen([image, *map(here, container.get("args", []))], env=variables, stdout=log, stderr=log)


def is_ready(pod):
    container = pod["spec"]["containers"][0]
    if "readinessProbe" not in container:
        return False
    probe = container["readinessProbe"]["httpGet"]
    (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
    try:
        url = f"{probe['scheme'].lower()}://{address(pod)}:{port}{probe['path']}"
        return opener.open(url, timeout=2).status == 200
    except OSError:
        return False


def report(pod, phase, ready):
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    if reported.get(uid) != (phase, ready):
        status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(ready)}]}
        call("PATCH", f"{PODS}/{name}/status", {"metadata": {"uid": uid}, "status": status})
        reported[uid] = (phase, ready)


def running(pod):
    return [process for process in processes.get(pod["metadata"]["uid"], {}).values() if process.poll() is None]


def end(pod, pods):
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    if not running(pod):
        call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
    elif uid not in stopping:
        siblings = [other for other in pods if other["spec"].get("subdomain") == pod["spec"].get("subdomain")]
        others = [other for other in siblings if "deletionTimestamp" not in other["metadata"] and is_ready(other)]
        with open("events", "a") as events:
            print(name, len(others), file=events)
        stopping.add(uid)
        for process in running(pod):
            process.terminate()


def run_containers(pod):
    started, policy = processes.setdefault(pod["metadata"]["uid"], {}), pod["spec"]["restartPolicy"]
    has_ended = True
    for container in pod["spec"]["containers"]:
        process = started.get(container["name"])
        if process is not None and process.poll() is None:
            has_ended = False
        elif process is None or policy == "Always" or (policy == "OnFailure" and process.returncode):
            started[container["name"]] = start(pod, container)
            has_ended = False
    if has_ended:
        report(pod, "Failed" if any(process.returncode for process in started.values()) else "Succeeded", False)
    else:
        report(pod, "Running", is_ready(pod))


def tend(pod):
    name = pod["metadata"]["name"]
    for volume in pod["spec"].get("volumes", []):
        if "secret" in volume:
            mount_secret(folder_of(pod, volume), volume["secret"])
    if "nodeName" not in pod["spec"]:
        call("POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": "machine"}})
    elif os.path.exists(f"broken/{name}"):
        for process in running(pod):
            process.kill()
            process.wait()
        report(pod, "Running", False)
    else:
        run_containers(pod)


try:
    while not os.path.exists("end"):
        time.sleep(0.5)
        try:
            pods = call("GET", PODS)["items"]
        except OSError as error:
            print(error, flush=True)
            continue
        for pod in pods:
            try:
                end(pod, pods) if "deletionTimestamp" in pod["metadata"] else tend(pod)
            except OSError as error:
                print(pod["metadata"]["name"], error, flush=True)
finally:
    for started in processes.values():
        for process in started.values():
            process.kill()
