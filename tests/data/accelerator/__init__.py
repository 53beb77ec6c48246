"""The accelerator of scripts: its build for tests, and checks that are particular to C."""
