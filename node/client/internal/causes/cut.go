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

// MayBeInterruptedCall reports whether err can be that of a proxied call that was charged or may have run a tool. The proxy
// marks the response of such a call. A failed connection and a database's error have other causes.
func MayBeInterruptedCall(err error) bool {
	for e := range All(err) {
		if resp := responseOf(e); resp != nil {
			return len(resp.Header) == 0 || resp.Header.Get(outage.Header) == "false"
		}
		if isBrokenCall(e) || isTransientMCPStatus(e) {
			return true
		}
		if isFailedDial(e) || isUnavailable(e) {
			return false
		}
	}
	return true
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
