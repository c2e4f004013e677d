package causes

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/quorate/quorate/node/internal/outage"
)

// IsCutOff reports whether a request has timed out or lost its response, so that the service may have worked on it. That
// is false for an error status, and for a connection that was never made.
func IsCutOff(err error) bool {
	for e := range All(err) {
		if responseOf(e) != nil || isFailedDial(e) {
			return false
		}
		if isBrokenCall(e) {
			return true
		}
	}
	closedEarly := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	return closedEarly || errors.Is(err, context.DeadlineExceeded) || outage.OfError(err) != outage.NoFault
}

func isFailedDial(err error) bool {
	switch e := err.(type) {
	case *net.OpError:
		return e.Op == "dial" || e.Op == "proxyconnect"
	case *net.DNSError:
		return true
	}
	return false
}

// isBrokenCall matches an AWS error without a response, which is an event of a stream. It also matches every gRPC error,
// because a refused connection has the same status as a broken one.
func isBrokenCall(err error) bool {
	_, isAWS := err.(interface{ ErrorCode() string })
	name, _ := structOf(err)
	return isAWS || name == grpcErrorType
}
