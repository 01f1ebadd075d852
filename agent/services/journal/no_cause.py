"""The advice for a failure that the journal does not explain. cw-headctl imports this module."""

from agent.base.text.advice import Message

NO_CAUSE = Message(t"the journal shows no clear cause, but the daemon may have its own log file")


def advise_log_file(advice: Message, reading: Message) -> Message:
    """Replace the first step of some advice, if that is `reading`: the advice to read the journal."""
    length = len(reading.parts)
    if advice.parts[:length] != reading.parts:
        return advice
    return Message(t"{NO_CAUSE}. Look there{Message.of(*advice.parts[length:])}")
