"""The installer of a bundle. Each install.sh carries this code, which therefore needs only the standard library."""
