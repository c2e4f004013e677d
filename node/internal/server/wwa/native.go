package wwa

import (
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/blueprint"
	"github.com/quorate/quorate/node/internal/registry/certification"
)

// These routes use the native request and response formats.

func (f *adapter) blueprints() []ops.Operation {
	return []ops.Operation{
		path("GET", "/blueprints", ops.View, withoutInput(f, blueprint.ListOp)),
		path("GET", "/blueprints/version", ops.View, withoutInput(f, blueprint.VersionOp)),
		path("GET", "/blueprints/{id}", ops.View, withParameter(f, blueprint.GetOp, "id")),
		path("POST", "/blueprints/submit", ops.Submit, withBody(f, blueprint.SubmitOp)),
		path("POST", "/blueprints/match", ops.View, withBody(f, blueprint.MatchOp)),
	}
}

func (f *adapter) certification() []ops.Operation {
	return []ops.Operation{
		path("GET", "/certification/verify/{platform}", ops.View, withParameter(f, certification.VerifyOp, "platform")),
	}
}

// layers returns the operations of the layer model. The specification defines no fields for layers,
// so the responses use the native format.
func (f *adapter) layers() []ops.Operation {
	return []ops.Operation{
		path("GET", "/osi-model", ops.View, withoutInput(f, health.LayersOp)),
		path("GET", "/osi-model/layer/{n}", ops.View, withParameter(f, health.LayerOp, "n")),
		path("GET", "/osi-model/dependencies", ops.View, withoutInput(f, health.DependenciesOp)),
	}
}
