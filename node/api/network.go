package api

// TimeoutHeader is set on responses to GET /healthz while requests may take longer than on a LAN, because of the
// network profile or a saturated link between nodes. Its value is the node's request timeout in seconds.
const TimeoutHeader = "Quorate-Timeout"
