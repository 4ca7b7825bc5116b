"""``python -m scribe_ledger.verify DIR``: checks a bundle of ``scribe export --evidence``, without a server.

Flags, exit codes and the JSON verdict are those of ``scribe verify``. ``docs/evidence-format.md`` specifies the files.

::

    command ─► bundle ─► version1 | version2 ─► verdict
    flags      files     what they prove        whether that is what the auditor asked for

What retention has removed is judged by :mod:`.removals`, which needs no bundle.
"""
