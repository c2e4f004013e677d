package coding

// Outcome is the result of a shell command, as far as an after-tool event shows it.
type Outcome int

// Outcomes. Only Succeeded is evidence: a command that failed may still have had its effect.
const (
	Unreported Outcome = iota // the event contains no exit status
	Succeeded                 // the command line exited with status 0
	Failed                    // it exited with another status, was interrupted or timed out
	Running                   // it continues in the background
)

// outcome returns the result that an after-tool event reports.
func (t *rawEvent) outcome(e *Event) Outcome {
	switch {
	case t.Event == "PostToolUseFailure" || t.Event == "postToolUseFailure":
		return Failed
	case e.Background:
		return Running
	}
	return Unreported
}
