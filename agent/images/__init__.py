"""Images, boot configurations and repositories."""
