package task

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unsafe"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/ledger/shard"
)

// Every combination of a provenance's optional parts has another layout.
func TestCustomerInEveryProvenance(t *testing.T) {
	id := shard.NewTaskID(1, 2, 3)
	parts := []func(*shard.Provenance){
		func(p *shard.Provenance) { p.Token = "a token of more than sixteen bytes" },
		func(p *shard.Provenance) { p.Ancestors = []shard.TaskID{id} },
		func(p *shard.Provenance) { p.Classes = []string{"personal"} },
		func(p *shard.Provenance) { p.CreatedIn = id },
		func(p *shard.Provenance) { p.ResultClass = "public" },
		func(p *shard.Provenance) { p.Original = "original" },
		func(p *shard.Provenance) { p.ReachedMillis = 77 },
		func(p *shard.Provenance) { p.CopyOf = shard.CopyOrigin{Original: "original"} },
	}
	for set := range 1 << len(parts) {
		var p shard.Provenance
		for i, add := range parts {
			if set>>i&1 != 0 {
				add(&p)
			}
		}
		s := testSpec()
		s.Provenance = p.Encode()
		plain, hash := string(s.Provenance), RequestHash(&s)
		if s.Customer() != "" || s.Format() > shard.Format8 {
			t.Fatalf("%+v has the customer %q and format %d, want neither", p, s.Customer(), s.Format())
		}
		p.Customer = "cus_81"
		s.Provenance = p.Encode()
		if got := shard.DecodeProvenance(s.Provenance); s.Customer() != p.Customer || !reflect.DeepEqual(got, p) {
			t.Fatalf("%+v was decoded as %+v, with the customer %q", p, got, s.Customer())
		}
		if !strings.HasPrefix(string(s.Provenance), plain) || RequestHash(&s) != hash {
			t.Fatalf("%+v: the customer has changed the request hash or the encoding of the other fields", p)
		}
	}
}

func TestCustomerLimit(t *testing.T) {
	for size, want := range map[int]shard.Code{shard.MaxCustomerBytes: shard.OK, shard.MaxCustomerBytes + 1: shard.Invalid} {
		tasks := newReplica(t).s
		tasks.Apply(shard.At{Index: 1, Term: 1}, (&shard.Format{Version: shard.Format9}).Append(nil), nil)
		s := testSpec()
		s.Provenance = provenanceOfCustomer(strings.Repeat("c", size))
		got, _ := tasks.Apply(shard.At{Index: uint64(size), Term: 1}, submitOf(indexedID(size), s).Append(nil), nil)
		if got.Code != want {
			t.Errorf("a name of %d bytes: %s, want %s", size, got.Code, want)
		}
	}
}

// A customer's page must not read the rows of the other waiting tasks in its blocks.
func TestFindCustomerAmongStubs(t *testing.T) {
	const tasks, customers = 4000, 400
	p := indexedShard(t, tasks, func(i int, s *Spec) shard.Command {
		s.Provenance = provenanceOfCustomer(fmt.Sprint("c", i%customers))
		s.Session = fmt.Sprint("s", i%7)
		if i >= customers {
			s.Parent = indexedID(i % customers)
		}
		if i%3 == 0 {
			return &Fail{ID: indexedID(i), Agent: fmt.Sprint("w", i%5), Epoch: 1, Retryable: true}
		}
		return nil
	})
	if p.stubs.count != tasks || unsafe.Sizeof(stub{}) != 48 {
		t.Fatalf("%d stubs of %d bytes, want %d of 48", p.stubs.count, unsafe.Sizeof(stub{}), tasks)
	}
	buildIndex(t, p.Tasks, 1<<30)
	_, scanCost := findAll(t, p.Tasks, Search{})
	all, cost := findAll(t, p.Tasks, Search{Customer: "c7"})
	if len(all) != tasks/customers || cost > scanCost/10 {
		t.Errorf("found %d tasks at the cost %d, want %d at a tenth of %d", len(all), cost, tasks/customers, scanCost)
	}
	runs, runsCost := findAll(t, p.Tasks, Search{Customer: "c7", NoParent: true})
	if len(runs) != 1 || runsCost > cost/4 {
		t.Errorf("found %d runs at the cost %d, want 1 at a quarter of %d", len(runs), runsCost, cost)
	}
	checkSearches(t, p.Tasks, testseed.Rand(1, 4), 20)
}

// An unread message is cancelled with the customer whose run it would start.
func TestFindMessagesOfCustomer(t *testing.T) {
	w := newCustomerKey(t, "ann")
	w.send("2")
	for customer, want := range map[string]int{"ann": 1, "bob": 0} {
		found, _, err := w.shards[1].FindMessages(&Search{Customer: customer}, w.now, KeyHash{})
		w.equal("unread messages of "+customer, len(must(found, err)), want)
	}
}

func (w *keyWorld) messageOf(customer, value string) *KeySend {
	s := testSpec()
	s.Provenance = provenanceOfCustomer(customer)
	m := w.message(value)
	m.Task = submitOf(shard.NewTaskID(1, w.now, w.r.Uint64()), s).Append(nil)
	return m
}

// newCustomerKey returns a key whose open run has a customer.
func newCustomerKey(t *testing.T, customer string) *keyWorld {
	w := newKeyWorld(t, 1)
	w.do(&shard.Format{Version: shard.Format9})
	w.do(w.messageOf(customer, "1"))
	return w
}

func TestRepairedKeyKeepsItsCustomer(t *testing.T) {
	for _, idle := range []bool{false, true} {
		w := newCustomerKey(t, "ann")
		if idle {
			w.complete("1")
		}
		s, cold := w.shards[1], w.colds[1]
		w.checkpoint(1)
		head := keyedRow(prefixKeyHead, w.ref.Hash())
		cold.Write(nil, [][]byte{head[:]})
		loadRepaired(t, s, cold, s.appendMeta(nil))
		w.want(shard.CustomerDiffers, w.messageOf("bob", "2"))
	}
}

func TestKeyLosesItsCustomerWithItsState(t *testing.T) {
	w := newCustomerKey(t, "ann")
	last := w.message("2")
	last.StateTTLMillis = 1000
	w.do(last)
	w.complete("1")
	w.complete("2")
	w.want(shard.CustomerDiffers, w.messageOf("bob", "3"))
	w.now += 1000
	w.do(w.messageOf("bob", "3"))
	w.equal("the input of the next customer's run", string(w.open().Spec.Input), "")
}
