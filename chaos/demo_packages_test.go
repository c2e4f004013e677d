package chaos

import (
	"slices"
	"testing"
)

func TestChoosePackages(t *testing.T) {
	root, err := goroot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	all, err := packages(root)
	if err != nil {
		t.Fatal(err)
	}
	const quick = 32 // as the help of --limit says
	withoutMaps := slices.DeleteFunc(slices.Clone(all), func(p string) bool { return p == "maps" })
	for name, c := range map[string]struct {
		cfg  DemoConfig
		all  []string
		want int
	}{
		"default":                     {DemoConfig{}, all, 72},
		"limit":                       {DemoConfig{Limit: 20}, all, 20},
		"quick":                       {DemoConfig{Quick: true}, all, quick},
		"quick with a low limit":      {DemoConfig{Quick: true, Limit: 2}, all, 2},
		"quick with a high limit":     {DemoConfig{Quick: true, Limit: 100}, all, 100},
		"quick with all packages":     {DemoConfig{Quick: true, Limit: 10000}, all, len(all)},
		"quick in another Go release": {DemoConfig{Quick: true}, withoutMaps, quick},
	} {
		got := c.cfg.choose(c.all)
		distinct := slices.Compact(slices.Sorted(slices.Values(got)))
		if len(got) != c.want || len(distinct) != c.want {
			t.Errorf("%s: %d packages, %d of them distinct, want %d", name, len(got), len(distinct), c.want)
		}
		for _, p := range got {
			if !slices.Contains(c.all, p) {
				t.Errorf("%s: chose %s, which is not installed", name, p)
			}
		}
		if !c.cfg.Quick && !slices.Equal(got, spread(all, c.want)) {
			t.Errorf("%s: chose %v, want an even sample", name, got)
		}
	}
}

func TestQuickDemoWarmsUpOnePackageAtATime(t *testing.T) {
	warmUp := len(warmUpPackages) * len(demoChecks)
	for name, c := range map[string]struct {
		quick                  bool
		submitted, ended, want int
	}{
		"first package":            {true, 0, 0, 2},
		"first package unfinished": {true, 2, 1, 0},
		"second package":           {true, 2, 2, 2},
		"last warm-up unfinished":  {true, warmUp, warmUp - 1, 0},
		"after the warm-up":        {true, warmUp, warmUp, submitBatch},
		"agents are busy":          {true, warmUp + submitBelow, warmUp, 0},
		"last batch":               {true, 37, 30, 3},
		"all submitted":            {true, 40, 39, 0},
		"not quick":                {false, 0, 0, submitBatch},
	} {
		d := &demo{cfg: DemoConfig{Quick: c.quick}, ids: make([]string, c.submitted)}
		d.plan("root", smallPackages[:20])
		if got := len(d.nextBatch(c.ended)); got != c.want {
			t.Errorf("%s: a batch of %d tasks, want %d", name, got, c.want)
		}
	}
}
