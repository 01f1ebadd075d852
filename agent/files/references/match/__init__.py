"""From a word, its place and the index of the store to edges. Pure.

These modules have the rules for unpacked root file systems:

- `layout`: what a rootfs is, and its zones.
- `read_rules`: which texts of each zone are read after a path, a guess or a link.
- `software`: which trees are installed software, and which of those are recognized.
- `rootfs_texts`: the network locations that count in every kept text, and the texts that a script singles out.

Two rules follow only from these modules together:

- If a pattern has the full directory, such as `/opt/app/roles/$role.py`, the files that match it are read in full, in
  recognized software as in a source tree.
- In `etc`, and in a file of software that a name or a link leads to, locations count on any host. There, and where a
  guess leads into a source tree, a path that has only variables, such as `$name-$version`, counts too.
"""
