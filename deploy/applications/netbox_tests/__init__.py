"""Support for test_netbox.py."""
