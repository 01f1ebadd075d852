"""Additions to argparse."""
