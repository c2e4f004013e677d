package directory

import "testing"

// A closed connection marks an agent lost unless the agent was seen since. Earlier sightings from
// the reporting node do not count, however late they arrive. Sightings from other nodes are
// compared by age.
func TestRosterDisconnects(t *testing.T) {
	for _, c := range []struct {
		name  string
		seen  []livenessReport // recorded at time 1,000, in this order
		end   goneRequest
		lost  bool
		after []livenessReport // recorded after the connection closed
		news  int              // how many of after count as new
	}{
		{"seen before, and told late", []livenessReport{{Agent: "a", Node: "n1", At: 500, Age: 0}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, true, nil, 0},
		{"seen again on the same node", []livenessReport{{Agent: "a", Node: "n1", At: 900, Age: 10}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, false, nil, 0},
		{"seen since by another", []livenessReport{{Agent: "a", Node: "n2", At: 5, Age: 10}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, false, nil, 0},
		{"seen by another, before", []livenessReport{{Agent: "a", Node: "n2", At: 5, Age: 400}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, true, nil, 0},
		{"a node that names no time, before", []livenessReport{{Agent: "a", Node: "n1", Age: 400}}, goneRequest{Agent: "a", Age: 300}, true, nil, 0},
		{"a node that names no time, since", []livenessReport{{Agent: "a", Node: "n1", Age: 10}}, goneRequest{Agent: "a", Age: 300}, false, nil, 0},
		{"an older sighting comes after the end", []livenessReport{{Agent: "a", Node: "n1", At: 500}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, true,
			[]livenessReport{{Agent: "a", Node: "n1", At: 505}}, 0},
		{"a newer one does", []livenessReport{{Agent: "a", Node: "n1", At: 500}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, true,
			[]livenessReport{{Agent: "a", Node: "n1", At: 511}}, 1},
		{"another node's does", []livenessReport{{Agent: "a", Node: "n1", At: 500}}, goneRequest{Agent: "a", Node: "n1", At: 510, Age: 300}, true,
			[]livenessReport{{Agent: "a", Node: "n2", At: 1}}, 1},
	} {
		r := newTracker(func() int64 { return 1000 })
		if news := r.merge(c.seen); len(news) != len(c.seen) {
			t.Errorf("%s: %d of %d sightings taken in", c.name, len(news), len(c.seen))
		}
		if lost := r.ended(&c.end); lost != c.lost {
			t.Errorf("%s: lost %v", c.name, lost)
		}
		if news := r.merge(c.after); len(news) != c.news {
			t.Errorf("%s: %d sightings after the end taken in, want %d", c.name, len(news), c.news)
		}
	}
}
