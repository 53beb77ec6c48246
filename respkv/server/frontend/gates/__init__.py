"""What requests wait for before they are dispatched. `gates.py` has the order."""
