package linkwire

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestRequestIsShortOnlyIfNoProxyCanReadIt(t *testing.T) {
	for _, c := range []struct {
		url           string
		pinned, short bool
	}{{"https://hub/", true, true}, {"https://hub/", false, false}, {"http://hub/", true, false}} {
		req := httptest.NewRequest(http.MethodPost, c.url, nil)
		if c.pinned {
			req = req.WithContext(WithPinnedCA(req.Context()))
		}
		ShortenRequest(req)
		var sent strings.Builder
		if err := req.Write(&sent); err != nil {
			t.Fatal(err)
		}
		if WantsShortResponse(req) != c.short || strings.Contains(sent.String(), "User-Agent") == c.short {
			t.Errorf("%s, pinned %t: sent %q, want short %t", c.url, c.pinned, sent.String(), c.short)
		}
	}
}
