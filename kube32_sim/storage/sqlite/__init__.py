"""Everything in memory, and every write in a SQLite file before anybody outside is told of it.

`store` is a `MemoryStore` whose writes are queued; `journal` commits what is queued, many writes at once; `ledger`
knows which rows are needed; `rows` is what a row says; `file` is the SQLite file.
`store` also loads the file at startup and rolls back failed commits.
"""
