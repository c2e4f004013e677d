package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"
)

// A stopping local proxy lets a proxied stream finish, and does not wait for other streams.
func TestLocalLetsCallsFinish(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener := &closeWatcher{Listener: l}
	closed, notify := context.WithCancel(t.Context())
	listener.notify = notify
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() {
		done <- serveLocal(ctx, listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			http.NewResponseController(w).Flush()
			if r.URL.Path == "/v1/events" {
				<-r.Context().Done()
			}
			<-closed.Done()
			io.WriteString(w, "the end")
		}), time.Hour)
	}()
	open := func(path string) io.Reader {
		resp, err := http.Get("http://" + l.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp.Body
	}
	open("/v1/events")
	call := open("/v1/proxy/models/v1/messages")
	stop()
	if got, err := io.ReadAll(call); string(got) != "the end" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}

type closeWatcher struct {
	net.Listener
	notify func()
}

func (l *closeWatcher) Close() error {
	defer l.notify()
	return l.Listener.Close()
}
