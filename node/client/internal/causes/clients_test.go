package causes

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/node/client/internal/causes/testdata/status"
)

func TestGRPCErrorIsReadThroughItsMethods(t *testing.T) {
	const invalidArgument = 3
	for name, test := range map[string]struct {
		err  error
		want Class
	}{
		"unavailable":       {status.New(grpcUnavailable), Class{Outage: true}},
		"wrapped":           {fmt.Errorf("order: %w", status.New(grpcUnavailable)), Class{Outage: true}},
		"deadline exceeded": {status.New(grpcDeadlineExceeded), Class{Outage: true, TimedOut: true}},
		"invalid argument":  {status.New(invalidArgument), Class{}},
		"no status":         {&status.Error{}, Class{}},
		"nil pointer":       {(*status.Error)(nil), Class{}},
	} {
		if got := Classify(test.err); got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}
	}
}
