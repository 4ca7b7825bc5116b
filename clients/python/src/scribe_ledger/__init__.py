"""A client of Scribe Ledger that can check for itself what a server answers.

>>> from scribe_ledger import Client
>>> with Client("http://127.0.0.1:8001", verify=True) as ledger:    # doctest: +SKIP
...     ledger.put("greeting", "hello")
...     print(ledger.get("greeting").text)
hello
"""

from .asynchronous import AsyncClient
from .client import Client
from .consumer import AsyncConsumer, Consumer, EventBatch
from .counts import Count, Results, Series
from .errors import (
    BatchRefused,
    Erased,
    Expired,
    HistoryLost,
    NoAnswer,
    OpenRangeWarning,
    PreconditionFailed,
    QueryWarning,
    Removed,
    ScribeError,
    ServerError,
    SpoolFull,
    Undecided,
    UnknownSigner,
    VerificationError,
)
from .producer import AsyncProducer, Producer
from .producer.handler import LogHandler
from .proof import Checkpoint, Quorum, Receipt, VerifierKey, WitnessKey
from .records import Erasure, Record, Written
from .search import AsyncSearch, Search, quote
from .streams import StreamInfo

__all__ = [
    "AsyncClient",
    "AsyncConsumer",
    "AsyncProducer",
    "AsyncSearch",
    "BatchRefused",
    "Checkpoint",
    "Client",
    "Consumer",
    "Count",
    "Erased",
    "Erasure",
    "EventBatch",
    "Expired",
    "HistoryLost",
    "LogHandler",
    "NoAnswer",
    "OpenRangeWarning",
    "PreconditionFailed",
    "Producer",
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
    "SpoolFull",
    "StreamInfo",
    "Undecided",
    "UnknownSigner",
    "VerificationError",
    "VerifierKey",
    "WitnessKey",
    "Written",
    "quote",
]
