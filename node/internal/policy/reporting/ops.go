package reporting

import (
	"io"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
)

// Ops holds the API operations of this package.
var Ops = &ops.Group{Tag: "Compliance reports"}

// Input is the input of CreateOp, which writes the report to the writer To.
type Input struct {
	api.ReportRequest
	Evidence bool // use the format of Works With Agents
	To       io.Writer
}

// CreateOp generates a report.
var CreateOp = ops.Declare(Ops, "create_report", "POST /v1/compliance/reports",
	"Generate a signed compliance report, as HTML or JSON. `quorate ledger verify` checks it offline.",
	ops.Audit, ops.InFleet("ReportRequest.FleetID"), ops.NoOutput((*Service).Create), ops.Custom[api.ReportRequest, ops.None])
