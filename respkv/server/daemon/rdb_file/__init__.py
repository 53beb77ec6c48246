"""The RDB file under `dbfilename`, which requested saves keep current for backup scripts."""
