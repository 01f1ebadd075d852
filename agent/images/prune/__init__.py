"""Deletes unused images, and undoes that."""
