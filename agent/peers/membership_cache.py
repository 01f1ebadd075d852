"""The former name of `HeadRegistry`."""

from agent.peers.head_registry import HeadRegistry

MembershipCache = HeadRegistry
