package api

// Control is the verdict of one policy control on a task.
type Control struct {
	Control string `json:"control" enum:"fleet,data_class,policy,rule,hook,approval,certificate,autonomy,gate"`
	Name    string `json:"name,omitempty" doc:"The fleet, data class, rule (PACK/RULE), hook, tier or gate"`
	Verdict string `json:"verdict" enum:"pass,not_applicable,pending,warn,raise_level,require_approval,refuse" doc:"pending means that the verdict depends on the agent or on the result"`
	Detail  string `json:"detail,omitempty"`
}

// Verdicts of a [Control]. A violated rule has its effect as the verdict.
const (
	ControlPass            = "pass"
	ControlNotApplicable   = "not_applicable"
	ControlPending         = "pending"
	ControlRequireApproval = "require_approval"
	ControlRefuse          = "refuse"
)
