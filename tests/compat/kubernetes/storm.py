"""storm.py PORT TOKEN: writes and watches config maps through an API server on 127.0.0.1, until SIGTERM.

Each write names the version that its writer knows, so a lost write causes a conflict. Each watcher lists once, and then
resumes its watch wherever it is cut off. At the end, what the writers and the watchers know must equal a fresh list.
Prints a line of JSON, and exits with 1 after a violation. The file `storm.ready` appears once writes succeed.
"""
import collections
import http.client
import json
import random
import signal
import ssl
import sys
import threading
import time

PORT, TOKEN = int(sys.argv[1]), sys.argv[2]
WRITERS, WATCHERS, OBJECTS_PER_WRITER = 8, 20, 40
MAPS = "/api/v1/namespaces/default/configmaps"
HEADERS = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
DISCONNECTED = (OSError, http.client.HTTPException, ValueError)

TLS = ssl.create_default_context()
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE
writers_stop, watchers_stop, lock = threading.Event(), threading.Event(), threading.Lock()
counts, violations, write_times = collections.Counter(), [], []
# The version of each object, as each watcher and each writer knows it. None is an unknown outcome.
watched, written = {}, {}


def count(what):
    with lock:
        counts[what] += 1


def violation(text):
    count("violations")
    violations.extend([text] if len(violations) < 20 else [])


def connect(timeout):
    return http.client.HTTPSConnection("127.0.0.1", PORT, timeout=timeout, context=TLS)


def call(connection, method, path, body=None):
    connection.request(method, path, body and json.dumps(body), HEADERS)
    response = connection.getresponse()
    return response.status, json.loads(response.read() or "{}")


def versions(items):
    return {item["metadata"]["name"]: int(item["metadata"]["resourceVersion"]) for item in items}


def write(number):
    rng, connection = random.Random(number), connect(70)
    while not writers_stop.is_set():
        name = f"storm-{number}-{rng.randrange(OBJECTS_PER_WRITER)}"
        body = {"metadata": {"name": name}, "data": {"number": str(rng.random()), "fill": "x" * 4096}}
        if name not in written:
            method, path = "POST", MAPS
        elif written[name] is None:
            # A write with an unknown outcome may still be applied later, so the object is not used again.
            time.sleep(0.001)
            continue
        else:
            method, path = "DELETE" if rng.random() < 0.1 else "PUT", f"{MAPS}/{name}"
            body["metadata"]["resourceVersion"] = str(written[name])
        try:
            status, response = call(connection, method, path, None if method == "DELETE" else body)
        except DISCONNECTED:
            status, connection = None, connect(70)
        if status in (404, 409):
            violation(f"{method} {name}: {response.get('message')}")
        if status not in (200, 201):
            count("unknown outcomes")
            written[name] = None
            time.sleep(1)
            continue
        write_times.append(time.monotonic())
        written.pop(name) if method == "DELETE" else written.update(versions([response]))


def watch(number):
    version = None
    while not watchers_stop.is_set():
        connection = connect(3 if version else 70)
        try:
            if version is None:
                status, listed = call(connection, "GET", MAPS)
                if status != 200:
                    raise OSError(status)
                count("relists" if number in watched else "lists")
                watched[number], version = versions(listed["items"]), int(listed["metadata"]["resourceVersion"])
                continue
            path = f"{MAPS}?watch=1&allowWatchBookmarks=true&resourceVersion={version}"
            connection.request("GET", path, None, HEADERS)
            for line in connection.getresponse():
                event, known = json.loads(line), watched[number]
                if event.get("type", "ERROR") == "ERROR":
                    version = None if event.get("object", event).get("code") == 410 else version
                    break
                metadata = event["object"]["metadata"]
                name, previous, version = metadata.get("name"), version, int(metadata["resourceVersion"])
                if version < previous:
                    violation(f"watcher {number} got version {version} after {previous}")
                if event["type"] != "BOOKMARK":
                    count("events")
                    if (event["type"] == "ADDED") == (name in known):
                        violation(f"watcher {number} got {event['type']} for {name}, and had {known.get(name)}")
                    known.pop(name, None) if event["type"] == "DELETED" else known.update({name: version})
        except DISCONNECTED:
            time.sleep(0.05)
        finally:
            connection.close()


def main():
    signal.signal(signal.SIGTERM, lambda *_: writers_stop.set())
    writers = [threading.Thread(target=write, args=[number], daemon=True) for number in range(WRITERS)]
    for thread in [threading.Thread(target=watch, args=[number], daemon=True) for number in range(WATCHERS)] + writers:
        thread.start()
    while not writers_stop.wait(0.2):
        if len(watched) == WATCHERS and write_times:
            with open("storm.ready", "w") as file:
                file.write(str(len(write_times)))
    for writer in writers:
        writer.join()
    for _ in range(150):
        final = versions(call(connect(70), "GET", MAPS)[1]["items"])
        if all(known == final for known in watched.values()):
            break
        time.sleep(0.2)
    else:
        violation("a watcher differs from the final list")
    for name in written.keys() | {name for name in final if name.startswith("storm-")}:
        if written.get(name, 0) not in (None, final.get(name)):
            violation(f"{name} was acknowledged at {written.get(name)}, and is at {final.get(name)}")
    watchers_stop.set()
    write_times.sort()
    pause = max(later - earlier for earlier, later in zip(write_times, write_times[1:]))
    summary = {"writes": len(write_times), "longest pause": round(pause, 1)}
    print(json.dumps({**summary, **counts, "first violations": violations}))
    sys.exit(bool(violations))


main()
