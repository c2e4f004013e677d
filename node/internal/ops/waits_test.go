package ops

import (
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

func TestShortenWaits(t *testing.T) {
	in := struct {
		Query      Wait
		Next, None *api.NextRequest
		Short      api.LeaseRequest
	}{Wait{Wait: time.Minute}, &api.NextRequest{WaitSeconds: 60}, nil, api.LeaseRequest{WaitSeconds: 3}}
	shortenWaits(reflect.ValueOf(&in), 50*time.Second)
	if in.Query.Wait != 50*time.Second || in.Next.WaitSeconds != 50 || in.Short.WaitSeconds != 3 {
		t.Errorf("%+v, %+v", in, in.Next)
	}
}
