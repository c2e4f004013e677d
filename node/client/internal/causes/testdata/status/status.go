// Package status has the exported methods of gRPC's error, with other unexported fields than gRPC's.
package status

// Code is a gRPC status code.
type Code uint32

// Status is the result of a call.
type Status struct{ number Code }

// Code returns 0 if s is nil.
func (s *Status) Code() Code {
	if s == nil {
		return 0
	}
	return s.number
}

// Error is a failed call.
type Error struct{ result *Status }

// New returns an error with the given code.
func New(code Code) error { return &Error{&Status{code}} }

func (e *Error) Error() string { return "rpc error" }

// GRPCStatus returns the call's status.
func (e *Error) GRPCStatus() *Status { return e.result }
