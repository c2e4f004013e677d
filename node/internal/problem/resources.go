package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var resourceNotFound = declare(entry{
	code: "resource_not_found", status: 404, layer: 5, retry: api.RetryNo,
	meaning: "No configuration object of this kind has this name in this fleet.",
	hint:    "check the name and the fleet",
})

// NoResource reports that a resource does not exist.
func NoResource(id ledger.ResourceID) *api.Error {
	return resourceNotFound.errorf("there is no %s %.80q", id.Kind, id.Name)
}

var revisionConflict = declare(entry{
	code: "revision_conflict", status: 409, layer: 5, retry: api.RetryNo,
	meaning: "The configuration object already exists, or was changed or deleted after it was read.",
	hint:    "read it again and repeat the change with its current revision",
})

var resourceLimit = declare(entry{
	code: "resource_limit", status: 409, layer: 5, retry: api.RetryNo,
	meaning: "The fleet or the cluster has reached its limit of configuration objects.",
	hint:    "delete objects that are no longer needed",
})

// ResourceUndecryptable reports that no cluster key of this node decrypts a resource's secret.
func ResourceUndecryptable(id ledger.ResourceID) *api.Error {
	return credentialSealed.errorf("cannot decrypt the secret of %s %.80q: it was encrypted with a different cluster key", id.Kind, id.Name)
}

// RefusedResource converts the ledger's rejection of a resource command to an API error.
func RefusedResource(id ledger.ResourceID, o ledger.Outcome) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoResource(id)
	case ledger.Exists:
		return revisionConflict.errorf("%s %.80q: %s", id.Kind, id.Name, o.Detail)
	case ledger.MailboxFull:
		return resourceLimit.errorf("%s %.80q: %s", id.Kind, id.Name, o.Detail)
	}
	return BadParameter("%s %.80q: %s", id.Kind, id.Name, o.Detail)
}
