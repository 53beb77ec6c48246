"""Commands for keys of any type and for whole databases: DEL, EXPIRE, SCAN, SORT, DUMP."""
