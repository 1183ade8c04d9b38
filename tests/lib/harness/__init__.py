"""What the Python tests share. harness.sh puts this package on the path."""
