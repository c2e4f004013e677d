package problem

import "github.com/quorate/quorate/node/api"

var (
	notInBuild = declare(entry{
		code: "not_in_build", status: 501, layer: 2, retry: api.RetryNo,
		meaning: "The request needs a feature that this node omits, because it was built with the tag quorate_slim.",
		hint:    "send the request to a node that was built without the tag quorate_slim, or add such a node to the cluster",
	})
	noFullNode = declare(entry{
		code: "no_full_node", status: 503, layer: 7, retry: api.RetryLater,
		meaning: "A slim node must forward a rule or quality gate to a full node for evaluation, and none responds.",
		hint:    "start or add a node that was built without the tag quorate_slim, or remove the CEL expressions and JSON Schemas from the rule packs and gates",
	})
)

// NotInBuild rejects a request for a feature that a slim build omits.
func NotInBuild(feature string) *api.Error {
	return notInBuild.Errorf("this node was built with the tag quorate_slim, which omits %s", feature)
}

// IsNotInBuild reports whether e came from [NotInBuild].
func IsNotInBuild(e *api.Error) bool { return e != nil && e.Code == notInBuild.code }

// NoFullNode reports that no node is available to evaluate a feature that a slim build omits.
func NoFullNode(feature string) *api.Error {
	return noFullNode.Errorf("this node was built with the tag quorate_slim, which omits %s, and no full node responds", feature)
}
