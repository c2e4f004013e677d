package problem

import "github.com/quorate/quorate/node/api"

var invalidBlueprint = declare(entry{
	code: "invalid_blueprint", status: 422, layer: 1, retry: api.RetryNo,
	meaning: "The blueprint is invalid. It must begin with YAML front matter between two lines of three dashes.",
	noHint:  inDetail,
})

func InvalidBlueprint(err error) *api.Error { return invalidBlueprint.errorf("%v", err) }

var invalidSystem = declare(entry{
	code: "invalid_system", status: 422, layer: 1, retry: api.RetryNo,
	meaning: "The system description has a negative memory or disk size.",
	hint:    "set ram_gb and disk_gb to 0 or more, in GB",
})

func InvalidSystem(field string, gb float64) *api.Error {
	return invalidSystem.errorf("%s is %g", field, gb)
}

var blueprintNotFound = declare(entry{
	code: "blueprint_not_found", status: 404, layer: 1, retry: api.RetryNo,
	meaning: "No blueprint has this ID.",
	hint:    "run quorate blueprint list --all to see the IDs",
})

func NoBlueprint(id string) *api.Error {
	return blueprintNotFound.errorf("there is no blueprint %.80q", id)
}

var blueprintVerified = declare(entry{
	code: "blueprint_verified", status: 409, layer: 1, retry: api.RetryNo,
	meaning: "A verified blueprint cannot be replaced.",
	hint:    "submit it under another ID, or remove the verified one first: quorate blueprint remove ID",
})

func BlueprintVerified(id string) *api.Error {
	return blueprintVerified.errorf("blueprint %s is verified", id)
}
