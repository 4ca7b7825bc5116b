"""Runs a command while three new nodes are up, and names them in ETCD_ENDPOINTS."""

import os
import subprocess
import sys
from contextlib import closing

from cluster import Cluster

if __name__ == "__main__":
    os.environ.pop("SCRIBE_NODES", None)
    with closing(Cluster()) as cluster:
        sys.exit(subprocess.call(sys.argv[1:], env={**os.environ, "ETCD_ENDPOINTS": cluster.etcd_endpoints()}))
