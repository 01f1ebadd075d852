"""Where a search begins: the objects, what they named a short time ago, and what the configuration keeps.

These are the roots of the graph. The rules for unpacked root file systems are in other modules of `references`:

- `match.scope`: what a root file system is, its zones, and which texts a path, a guess or a link has read in each.
- `match.software`: which trees are installed software, and which of those are recognized.
- `match.root_texts`: the locations that count in every kept text, and the texts that a script singles out.
- `words.locations`: the forms of a network location.

Two rules follow only from these modules together:

- A pattern with the full directory, such as `/opt/app/roles/$role.py`, has its files read in full, in recognized
  software as in a source tree.
- In `etc`, and in a file of software that a name or a link leads to, locations count on any host. There, and where a
  guess leads into a source tree, a path that has only variables, such as `$name-$version`, counts too.
"""
