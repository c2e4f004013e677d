package problem

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var (
	invalidPitfall = declare(entry{
		code: "invalid_pitfall", status: 422, layer: 6, retry: api.RetryNo,
		meaning: "The pitfall report has a missing field or exceeds a limit.",
		noHint:  inDetail,
	})
	pitfallNotFound = declare(entry{
		code: "pitfall_not_found", status: 404, layer: 6, retry: api.RetryNo,
		meaning: "No pitfall has this ID. It may have been deleted, or evicted to make space for others.",
		hint:    "search with quorate pitfall find",
	})
)

func InvalidPitfall(format string, args ...any) *api.Error {
	return invalidPitfall.errorf(format, args...)
}

func NoPitfall(id string) *api.Error { return pitfallNotFound.errorf("there is no pitfall %.64q", id) }

// RefusedPitfall converts the ledger's rejection of a pitfall command to an API error.
func RefusedPitfall(o ledger.Outcome, id string) *api.Error {
	switch o.Code {
	case ledger.NotFound:
		return NoPitfall(id)
	case ledger.Invalid:
		return InvalidPitfall("%s", o.Detail)
	}
	return RefusedChange(o)
}
