"""The data types that `module_list.py` names, one in each folder."""
