"""A client of Scribe Ledger that can check for itself what a server answers.

>>> from scribe_ledger import Client
>>> with Client("http://127.0.0.1:8001", verify=True) as ledger:    # doctest: +SKIP
...     ledger.put("greeting", "hello")
...     print(ledger.get("greeting").text)
hello
"""

from .asynchronous import AsyncClient
from .client import Client
from .counts import Count, Results, Series
from .errors import (
    Erased,
    Expired,
    NoAnswer,
    OpenRangeWarning,
    PreconditionFailed,
    QueryWarning,
    Removed,
    ScribeError,
    ServerError,
    Undecided,
    UnknownSigner,
    VerificationError,
)
from .proof import Checkpoint, Quorum, Receipt, VerifierKey, WitnessKey
from .records import Erasure, Record, Written
from .search import AsyncSearch, Search, quote
from .streams import StreamInfo

__all__ = [
    "AsyncClient",
    "AsyncSearch",
    "Checkpoint",
    "Client",
    "Count",
    "Erased",
    "Erasure",
    "Expired",
    "NoAnswer",
    "OpenRangeWarning",
    "PreconditionFailed",
    "QueryWarning",
    "Quorum",
    "Receipt",
    "Record",
    "Removed",
    "Results",
    "ScribeError",
    "Search",
    "Series",
    "ServerError",
    "StreamInfo",
    "Undecided",
    "UnknownSigner",
    "VerificationError",
    "VerifierKey",
    "WitnessKey",
    "Written",
    "quote",
]
