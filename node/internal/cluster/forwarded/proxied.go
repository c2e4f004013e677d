package forwarded

import (
	"net"
	"net/http"

	"github.com/quorate/quorate/node/api"
)

// Proxied reports whether r is known to have passed a proxy. A tunnel or a TCP load balancer adds no header, but
// connects from another port than the client has named. Addresses are not compared, because NAT changes them on
// connections that it does not end.
func Proxied(r *http.Request) bool {
	if named := r.Header[api.SourcePortHeader]; len(named) > 0 {
		_, port, err := net.SplitHostPort(r.RemoteAddr)
		return err == nil && port != named[0]
	}
	for _, name := range [...]string{"X-Forwarded-For", "X-Forwarded-Proto", "Forwarded", "Via"} {
		if len(r.Header[name]) > 0 {
			return true
		}
	}
	return false
}
