package client

import (
	"crypto/x509"
	"net/http/httptest"
	"strings"
	"testing"

	pb "github.com/quorate/quorate/node/api/quoratev1"
)

// fakesCertificate returns the self-signed certificate that fake TLS nodes serve.
func fakesCertificate() *x509.Certificate {
	s := httptest.NewUnstartedServer(nil)
	s.StartTLS()
	defer s.Close()
	return s.Certificate()
}

// An address learned over TLS is dialled with TLS.
func TestPerformersDialAdvertisedNodesWithTLS(t *testing.T) {
	for _, p := range performers {
		t.Run(p.name, func(t *testing.T) {
			first, second := newFake(t, (*httptest.Server).StartTLS), newFake(t, (*httptest.Server).StartTLS)
			first.nodes = []string{strings.TrimPrefix(second.url, "https://")}
			stop := p.start(t, first.url, 1, 1)
			s := first.session()
			s.tell(&pb.SessionResponse{Drain: true})
			s = second.session()
			s.push(pushed("a", 1, "do", 0))
			if x := s.settled(1)[0]; x.Failed || x.TaskId != "a" {
				t.Errorf("%v", x)
			}
			stop()
		})
	}
}
