"""The journal events of the services and of systemd. `message_ids` has the rules."""

from agent.log.sentence import Event

_EXIT = "{unit:unit} {summary:text}<, {same_exits} times| ({total_exits} exits in all)><: {quotes:quote}>"

SERVICE_EVENTS = {
    "Crash loop ended": Event("d3c6b7160f12419590805f8208fb38d2", "{unit:unit} is {state}, after {total_exits:#exit}"),
    "Failed unit left alone": Event("4f5411b21b1c5ecbb8efb21103bad23f", "{unit:unit}, {reason:text}"),
    "Finishing interrupted request": Event("b380746017345726b5cce0a0aeeea84b", "{action:all} of {unit:unit}"),
    "Healing paused": Event("e407e984b0df5f1595e3330687f92fdf", "{unit:unit} for {next_start:duration}, {reason:text}"),
    "Health check failed": Event("68a349b431bb5124ae163ce4e6dca623", "{unit:unit}, {failures:#time}: {reason:text}"),
    "Health check passed again": Event("5143e2f8dbbe5d50a293e95af0ed2dad", "{unit:unit}"),
    "Interrupted request dropped": Event(
        "bafcdba168545f5aa91dd8adfde925c6", "{action:all} of {unit:unit}<: {reason:text}>"
    ),
    "Request not saved": Event("44c420a031ca51d0b405bab5d04e5bfc", "{reason:text}"),
    "Required unit is down": Event("bddccf4d9c6244f68bb2fd90c09ded7f", "{unit:unit} needs {requires:unit}"),
    "Restarting service that fails its health check": Event("2524bad8fd0c5f6b9eb9e0fba1a91017", "{unit:unit}"),
    "Restarts paused": Event("0eb1d4c3094c5f19ac62a09d057a6ff3", "{unit:unit} for {seconds:duration}"),
    "Restarts resumed": Event("3dca5fc5655354809475dc50eec18ce9", "{unit:unit}"),
    "Saved state of services not readable": Event("e234521bd0f2579ebb2b2cfb11fa23da", "{reason:text}"),
    "Service action": Event("79ae575d54cd5e618b71e24b871ac0d1", "{action} {unit:unit}, {result}<: {detail:text}>"),
    "Service exited": Event("afd5d1be0c9e4d09af62625174264791", _EXIT),
    "Service failed to stop cleanly": Event("e37db214a8cb48eca34fcac5115dd6ac", _EXIT),
    "Service failed": Event("9a0d423a7eb34cbfabe59119ef47caa7", _EXIT),
    "Service is down": Event("b1afd88794075012a124e3ff924ac02f", "{unit:unit}"),
    "Service is up": Event("beb6238e0485516fa9723adb03e0f574", "{unit:unit}"),
    "Service state changed": Event(
        "4889142332744506bd032c0b39bf43be", "{unit:unit} is {service_state}<: {reason:text}>"
    ),
    "Service stopped by another unit": Event("6c0f3b8e52d94a7f9e41d27ab5c8f013", "{unit:unit}, because {reason:text}"),
    "Service vanished": Event("3ebb0a6a975954fd97098d1dec504e28", "{unit:unit}"),
    "Services read": Event("9f6c09fe85455e518011e3f2938671f1", "{up} of {units} are up"),
    "Starting failed unit again": Event("bb46ee5b365053d4a2f4ef8de0f502a4", "{unit:unit}, {reason:text}"),
    "Systemd not reachable": Event("fbd9ccc8f5ae5fa6a6f7d0f5b84da2a7", "{reason:text}"),
    "Systemd reachable again": Event("5f31ea74fed55b2a9d3abbc1636e3c80", "{units:#service}"),
    "Unit could not be started again": Event("128989c594d55d9682520adcd581a1cd", "{unit:unit}<: {reason:text}>"),
    "Unit failed": Event(
        "d96b63d24289541eb7a3847dea1366d3", "{unit:unit}, the agent restarts it in {next_start:duration}"
    ),
    "Unit started again": Event("1480d5a6ef9c5472a44b8077b7f46b0c", "{unit:unit}"),
}
