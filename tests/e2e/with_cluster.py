"""Runs a command while three new nodes are up, and names them in ETCD_ENDPOINTS."""

import os
import subprocess
import sys
from contextlib import ExitStack

from cluster import etcd_endpoints, three_nodes

if __name__ == "__main__":
    with ExitStack() as stack:
        sys.exit(
            subprocess.call(sys.argv[1:], env={**os.environ, "ETCD_ENDPOINTS": etcd_endpoints(three_nodes(stack))})
        )
