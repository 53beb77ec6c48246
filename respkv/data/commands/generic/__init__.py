"""Generic commands for keys of any type and for databases: DEL, EXPIRE, SCAN, SORT, DUMP."""
