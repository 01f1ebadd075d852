"""Uploads and downloads the files of objects."""
