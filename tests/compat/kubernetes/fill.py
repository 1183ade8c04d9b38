"""fill.py URL MEGABYTES: puts that much into etcd, as values of 5,000 bytes that no API server reads."""

import base64
import json
import os
import sys
import urllib.request

URL, MEGABYTES = sys.argv[1], int(sys.argv[2])
VALUE_BYTES, PUTS_PER_TXN = 5000, 125

http = urllib.request.build_opener(urllib.request.ProxyHandler({}))
text = lambda data: base64.b64encode(data).decode()
for _ in range(MEGABYTES * 10**6 // VALUE_BYTES // PUTS_PER_TXN):
    # Random keys, so that the order of keys is not that of revisions.
    puts = [
        {"key": text(b"/ballast/" + os.urandom(16).hex().encode()), "value": text(os.urandom(VALUE_BYTES))}
        for _ in range(PUTS_PER_TXN)
    ]
    http.open(f"{URL}/v3/kv/txn", json.dumps({"success": [{"request_put": put} for put in puts]}).encode()).read()
