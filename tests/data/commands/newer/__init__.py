"""Commands and options that Redis 7.0 lacks, compared with valkey-server 9.1 or redis-server 8.8."""
