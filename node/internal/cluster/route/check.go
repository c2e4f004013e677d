package route

// The layers of the Agent OSI Model, numbered as in api.LayerName.
const (
	LayerExecution = iota + 1
	LayerCommunication
	LayerDiscovery
	LayerSession
	LayerCoordination
	LayerVerification
	LayerGovernance
)

// The statuses of a check result. The report shows a hint only with CheckWarn and CheckFail.
const (
	CheckOK   = "ok"
	CheckWarn = "warn" // needs attention, but the cluster is still healthy
	CheckFail = "fail" // makes the report unhealthy
	CheckOff  = "off"  // the feature is not in use
)

// AddCheck adds a check result to the doctor report. The layer is a Layer constant, and the status a Check constant.
// The name is a metric label, so it must be a constant too.
// Write commands in the hint so that they run as printed; package advicetest follows them.
type AddCheck func(layer int, name, status, hint, format string, args ...any)

// Subject is the part of the cluster that a check result concerns. The zero value is the whole cluster.
type Subject struct {
	Fleet  string // its tokens may read the result
	Object string // such as a webhook's name; the report appends it to the check's name
	Tasks  int    // the number of affected tasks
	Code   string // see api.DoctorCheck
}

// About returns an AddCheck for results about s.
func (add AddCheck) About(s Subject) AddCheck {
	return func(layer int, name, status, hint, format string, args ...any) {
		add(layer, name, status, hint, format, append([]any{s}, args...)...)
	}
}

// In returns an AddCheck for results about a fleet.
func (add AddCheck) In(fleet string) AddCheck { return add.About(Subject{Fleet: fleet}) }

// CutSubject separates the subject that [AddCheck.About] has added from the arguments of the format.
func CutSubject(args []any) (Subject, []any) {
	if len(args) > 0 {
		if s, ok := args[0].(Subject); ok {
			return s, args[1:]
		}
	}
	return Subject{}, args
}
