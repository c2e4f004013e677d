package linkfile

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/client/link"
)

func TestTemplate(t *testing.T) {
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("public")}))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: []byte("secret")}))
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(bundle, []byte(key+certificate), 0o600); err != nil {
		t.Fatal(err)
	}
	type list = []string
	members := list{"n1:7700", "n2:7700"}
	direct := list{"https://n1:7700", "https://n2:7700"}
	for name, c := range map[string]struct {
		hub       Hub
		addresses list
		want      link.File
		warning   string
	}{
		"admin socket": {
			hub:  Hub{Members: members, Authority: "sha256:new"},
			want: link.File{Addresses: direct, Authority: "sha256:new"},
		},
		"pin from before a rotation": {
			hub:  Hub{Reached: direct[:1], CA: "sha256:old", Members: members, Authority: "sha256:new"},
			want: link.File{Addresses: direct, Authority: "sha256:new"},
		},
		"CA file with a private key": {
			hub:  Hub{Reached: direct[:1], CA: bundle, Members: members, Authority: "sha256:new"},
			want: link.File{Addresses: direct, CA: certificate},
		},
		"admin socket with a CA file": {
			hub:  Hub{CA: bundle, Members: members},
			want: link.File{Addresses: direct, CA: certificate},
		},
		"system CAs": {
			hub:  Hub{Reached: list{"https://hub.example"}, Members: list{"127.0.0.1:7700"}, Authority: "sha256:new"},
			want: link.File{Addresses: list{"https://hub.example"}},
		},
		"local proxy": {
			hub:  Hub{Reached: list{"http://127.0.0.1:7799"}, Members: members, Authority: "sha256:new"},
			want: link.File{Addresses: direct, Authority: "sha256:new"},
		},
		"addresses without a scheme": {
			hub:       Hub{Members: members, Authority: "sha256:new"},
			addresses: list{"hub.example", "https://hub.example:7700/"},
			want:      link.File{Addresses: list{"https://hub.example:7700"}, Authority: "sha256:new"},
		},
		"only loopback": {
			hub:     Hub{Reached: list{"http://localhost:7700"}, Members: list{"[::1]:7700"}},
			want:    link.File{Addresses: list{"http://localhost:7700", "http://[::1]:7700"}},
			warning: "all loopback",
		},
		"no TLS": {
			hub:     Hub{Members: members[:1]},
			want:    link.File{Addresses: list{"http://n1:7700"}},
			warning: "has no TLS",
		},
	} {
		got, err := c.hub.Template(c.addresses)
		if err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
		}
		if warning := Warning(got); (warning == "") != (c.warning == "") || !strings.Contains(warning, c.warning) {
			t.Errorf("%s: got the warning %q, want %q", name, warning, c.warning)
		}
	}
}
