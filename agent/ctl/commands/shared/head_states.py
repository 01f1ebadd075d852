"""The order of the states of heads, and their roles in the database."""

from agent.doctor.wire import DatabaseMember, MembersLine

STATE_ORDER = ("down", "unknown", "suspect", "maintenance", "up")
"""The worst first."""


def find_roles(members: MembersLine | None) -> dict[str, str]:
    """Return the role in the database of each head that has one, by uid."""
    if members is None:
        return {}
    return {member.head: _name_role(member) for member in members.all}


def _name_role(member: DatabaseMember) -> str:
    if member.leader:
        return "leader"
    if member.voter:
        return "voter"
    return "learner"
