package peer

import (
	"context"
	"testing"

	"github.com/quorate/quorate/node/internal/contain"
)

type panicking struct{ *recorder }

func (panicking) Notify(uint64, uint8, []byte) { panic("notification") }

func (panicking) Serve(_ uint64, method uint8, _ []byte, _ func([]byte, error)) bool {
	if method == 1 {
		panic("inline")
	}
	return false
}

func (panicking) Request(_ context.Context, _ uint64, method uint8, _ []byte) ([]byte, error) {
	if method == 2 {
		panic("request")
	}
	return []byte("ok"), nil
}

func TestHandlerPanicFailsOneCall(t *testing.T) {
	contain.Expect(t)
	a, b := startNode(t, 1), startNode(t, 2)
	b.SetHandler(panicking{b.recorder})
	introduce(a, b)
	a.want(t, event{what: "up", from: 2})
	wantErr(t, a.Transport.Notify(2, 1, nil), nil)
	for _, method := range []uint8{1, 2} {
		_, err := a.Call(t.Context(), 2, method, nil)
		wantErr(t, err, ErrCallLost)
	}
	if out, err := a.Call(t.Context(), 2, 3, nil); err != nil || string(out) != "ok" || len(a.events) > 0 {
		t.Errorf("%q, %v, %d connection events", out, err, len(a.events))
	}
}
