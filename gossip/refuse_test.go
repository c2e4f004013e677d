package gossip

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// A seed that accepts and then closes the connection is a proxy whose node is not up yet. This is
// not a rejection, and the seed is retried.
func TestClosedConnectionIsNotARejection(t *testing.T) {
	l, p := boundSockets(t)
	addr := l.Addr().String()
	_ = p.Close()
	const times = 5
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range times {
			if c, err := l.Accept(); err == nil {
				_ = c.Close()
			}
		}
	}()
	refused := make(chan error, 100)
	a := start(t, "a", func(c *Config) {
		c.Seeds, c.OnRefused = []string{addr}, func(_ string, err error) { refused <- err }
	})
	<-done
	if silent := a.Silent(); len(silent) != 1 || silent[0] != addr {
		t.Errorf("silent: %q", silent)
	}
	_ = l.Close()
	start(t, "b", func(c *Config) { c.BindAddr = addr })
	a.sees(t, "a", "b")
	poll, timeout := time.Tick(time.Millisecond), time.After(time.Minute)
	for len(a.Silent()) > 0 { // the member appears before the join returns
		select {
		case <-poll:
		case <-timeout:
			t.Fatalf("still silent: %q", a.Silent())
		}
	}
	select {
	case err := <-refused:
		t.Errorf("refused: %v", err)
	default:
	}
}

// An address's error is logged on a single line.
func TestSeedErrorIsLoggedOnOneLine(t *testing.T) {
	cfg := memberlist.DefaultLocalConfig()
	cfg.BindAddr, cfg.BindPort = "127.0.0.1", 0
	list, err := memberlist.Create(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = list.Shutdown() }()
	_, err = list.Join([]string{"127.0.0.1:1"})
	if got := unwrapMultiError(err).Error(); !strings.HasPrefix(got, "failed to join 127.0.0.1:1: ") || strings.ContainsAny(got, "\n\t") {
		t.Errorf("%q", got)
	}
}

// A node of another cluster names its cluster in the rejection, which reaches the caller regardless
// of the request's size.
func TestRejectionNamesTheCluster(t *testing.T) {
	a := start(t, "a", nil)
	for _, more := range []int{0, 100 << 10} {
		c, err := net.Dial("tcp", a.Addr())
		if err != nil {
			t.Fatal(err)
		}
		if err := memberlist.AddLabelHeaderToStream(c, "other"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(append([]byte{6}, make([]byte, more)...)); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 200)
		n, err := c.Read(b)
		if err != nil || !strings.Contains(string(b[:n]), `belongs to cluster "test", not "other"`) {
			t.Errorf("%q, %v", b[:n], err)
		}
		_ = c.Close()
	}
	refused := make(chan error, 100)
	start(t, "b", func(c *Config) {
		c.Cluster, c.Seeds, c.OnRefused = "other", []string{a.Addr()}, func(_ string, err error) { refused <- err }
	})
	select {
	case err := <-refused:
		if !strings.Contains(err.Error(), `belongs to cluster "test", not "other"`) {
			t.Error(err)
		}
	case <-time.After(60 * time.Second):
		t.Fatal("not refused")
	}
}

// A node that listens on all interfaces advertises one specific address.
func TestWildcardBindAdvertisesOneAddress(t *testing.T) {
	l, p := boundSocketsOn(t, "0.0.0.0")
	_, port, _ := net.SplitHostPort(l.Addr().String())
	a := start(t, "a", func(c *Config) {
		c.Listener, c.PacketConn, c.BindAddr, c.AdvertiseAddr = l, p, "", "localhost:0"
	})
	if a.Addr() != "127.0.0.1:"+port && a.Addr() != "[::1]:"+port {
		t.Errorf("a is at %s", a.Addr())
	}
	b := start(t, "b", func(c *Config) { c.BindAddr, c.Seeds = "0.0.0.0:0", []string{"127.0.0.1:" + port} })
	b.sees(t, "a", "b")
	a.sees(t, "a", "b")
	if m := a.Members()[1]; !strings.HasPrefix(m.Addr, "127.0.0.1:") || m.Addr != b.Addr() {
		t.Errorf("b is at %s", m.Addr)
	}
}

// A node reports its own address even if other nodes joined first.
func TestOwnAddressAmongOthers(t *testing.T) {
	table := newTable(func(string, error) {})
	meta, err := Meta{}.encode()
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"a", "b", "c"} {
		table.NotifyJoin(&memberlist.Node{Name: name, Addr: net.IPv4(127, 0, 0, byte(i+1)), Port: 7702, Meta: meta})
	}
	if got := table.addrOf("b"); got != "127.0.0.2:7702" {
		t.Errorf("b is at %s", got)
	}
}

func TestRejectedNodeLearnsTheKeysOfItsSeed(t *testing.T) {
	seed := start(t, "seed", func(c *Config) {
		c.Key, c.DescribeKeys = []byte("0123456789abcdef"), func() string { return "new old" }
	})
	refused := make(chan error, 100)
	a := start(t, "a", func(c *Config) {
		c.Key, c.Seeds, c.OnRefused = []byte("fedcba9876543210"), []string{seed.Addr()}, func(_ string, err error) { refused <- err }
	})
	if err := <-refused; !IsKeyMismatch(err) {
		t.Errorf("not a key mismatch: %v", err)
	}
	if text, err := a.KeysAt(seed.Addr()); text != "new old" || err != nil {
		t.Errorf("got %q, %v", text, err)
	}
	if text, err := seed.KeysAt(a.Addr()); err == nil {
		t.Errorf("a node without DescribeKeys responded %q", text)
	}
}

func TestSeedIsUnreachedUntilAnAddressFamilyIsComplete(t *testing.T) {
	g := &Gossip{cfg: Config{Seeds: []string{"unresolved", "partly", "dual"}}}
	g.noteComplete(map[string][]string{"unresolved": nil, "partly": {"10.0.0.1:1", "10.0.0.2:1"}, "dual": {"[fd00::2]:1", "10.0.0.2:1"}}, []string{"10.0.0.1:1", "[fd00::2]:1"})
	if got := strings.Join(g.Unreached(), " "); got != "unresolved partly" {
		t.Errorf("got %q", got)
	}
}
