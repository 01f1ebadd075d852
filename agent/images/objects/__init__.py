"""The records of images, boot configurations and repositories: their fields, and the routes that edit them."""
