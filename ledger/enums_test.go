package ledger

import "testing"

// TestEnumNames checks that every enum name is non-empty and parses back.
func TestEnumNames(t *testing.T) {
	l5 := "SUBMITTED SUBMITTED SUBMITTED ASSIGNED IN_PROGRESS COMPLETED FAILED CANCELLED TIMED_OUT IN_PROGRESS FAILED FAILED "
	l7 := "INTENDED INTENDED APPROVED APPROVED EXECUTING COMPLETED FAILED FAILED FAILED EXECUTING ROLLING_BACK ROLLED_BACK "
	got5, got7, terminal := "", "", ""
	for s := StateSubmitted; s.String() != ""; s++ {
		if p, err := ParseState(s.String()); p != s || err != nil {
			t.Errorf("%v, %v", p, err)
		}
		got5, got7 = got5+s.L5()+" ", got7+s.L7()+" "
		if s.Terminal() {
			terminal += s.String() + " "
		}
	}
	if got5 != l5 || got7 != l7 || terminal != "completed failed cancelled timed_out rolled_back " {
		t.Errorf("\n%s\n%s\n%s", got5, got7, terminal)
	}
	for p := PriorityLow; p <= PriorityCritical; p++ {
		if x, err := ParsePriority(p.String()); x != p || err != nil {
			t.Errorf("%v, %v", x, err)
		}
	}
	for i, alias := range []string{"atp-1", "atp-2", "atp-3"} {
		g := BestEffort + Guarantee(i)
		x, err := ParseGuarantee(g.String())
		y, err2 := ParseGuarantee(alias)
		if x != g || y != g || err != nil || err2 != nil {
			t.Errorf("%v %v %v", g, x, y)
		}
	}
	for b := BackoffExponential; b <= BackoffFixed; b++ {
		if x, err := ParseBackoff(b.String()); x != b || err != nil {
			t.Errorf("%v, %v", x, err)
		}
	}
	high, _ := ParsePriority("High")
	state, _ := ParseState("TIMED-OUT")
	level, _ := ParseGuarantee("Exactly-Once")
	if high != PriorityHigh || state != StateTimedOut || level != ExactlyOnce {
		t.Errorf("lenient spellings: %v %v %v", high, state, level)
	}
	_, e1 := ParseState("")
	_, e2 := ParsePriority("urgent")
	_, e3 := ParseGuarantee("")
	_, e4 := ParseBackoff("none")
	if e1 == nil || e2 == nil || e3 == nil || e4 == nil {
		t.Error("an unknown name was accepted")
	}
	if StateCompleted.Terminal() && State(200).String()+State(200).L5()+Priority(9).String()+Code(200).String()+AgentStatus(9).String()+Reason(9).String() != "" {
		t.Error("an invalid value has a name")
	}
}
