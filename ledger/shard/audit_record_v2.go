package shard

import "github.com/quorate/quorate/ledger/internal/wire"

func (r *Record) mask() (m uint64) {
	set := func(bit uint64, on bool) {
		if on {
			m |= bit
		}
	}
	set(wire.MaskEpoch, r.Epoch != 0)
	set(wire.MaskAttempt, r.Attempt != 0)
	set(wire.MaskAssigned, r.AssignedMillis != 0)
	set(wire.MaskStarted, r.StartedMillis != 0)
	set(wire.MaskFleet, r.Fleet != "")
	set(wire.MaskCapability, r.Capability != "")
	set(wire.MaskAgent, r.Agent != "")
	set(wire.MaskActor, r.Actor != "")
	set(wire.MaskApprover, r.Approver != "")
	set(wire.MaskSession, r.Session != "")
	set(wire.MaskStolenFrom, r.StolenFrom != "")
	set(wire.MaskLoads, r.FromLoad|r.ToLoad != 0)
	set(wire.MaskRequest, r.RequestDigest != [32]byte{})
	set(wire.MaskResult, r.ResultDigest != [32]byte{})
	set(wire.MaskParams, r.ParamsDigest != [32]byte{})
	set(wire.MaskParent, !r.Parent.IsZero())
	set(wire.MaskVerify, !r.VerifyTask.IsZero())
	set(wire.MaskRollback, !r.RollbackTask.IsZero())
	set(wire.MaskClassification, r.Classification != "")
	set(wire.MaskRegulations, len(r.Regulations) > 0)
	set(wire.MaskPack, r.Pack != "")
	set(wire.MaskEvidence, r.Evidence != "")
	set(wire.MaskDetail, r.Detail != "")
	set(wire.MaskToken, r.Token != "")
	set(wire.MaskObject, r.Object != "")
	set(wire.MaskOld, r.Old != "")
	set(wire.MaskNew, r.New != "")
	set(wire.MaskProvenance, r.Provenance != "")
	set(wire.MaskOrigin, !r.Origin.IsZero())
	return m
}

// Append appends the record's canonical bytes in version 2.
func (r *Record) Append(dst []byte) []byte {
	m := r.mask()
	dst = wire.AppendUint(wire.AppendString(r.appendFixed(dst, wire.RecordVersion2), r.Verb), m)
	for _, f := range [...]struct {
		bit uint64
		v   uint64
	}{{wire.MaskEpoch, r.Epoch}, {wire.MaskAttempt, uint64(r.Attempt)}, {wire.MaskAssigned, wire.Zigzag(r.AssignedMillis)}, {wire.MaskStarted, wire.Zigzag(r.StartedMillis)}} {
		if m&f.bit != 0 {
			dst = wire.AppendUint(dst, f.v)
		}
	}
	for i, s := range [...]string{r.Fleet, r.Capability, r.Agent, r.Actor, r.Approver, r.Session, r.StolenFrom} {
		if m&(wire.MaskFleet<<i) != 0 {
			dst = wire.AppendString(dst, s)
		}
	}
	if m&wire.MaskLoads != 0 {
		dst = wire.AppendUint(wire.AppendUint(dst, uint64(r.FromLoad)), uint64(r.ToLoad))
	}
	for i, h := range [...]*[32]byte{&r.RequestDigest, &r.ResultDigest, &r.ParamsDigest} {
		if m&(wire.MaskRequest<<i) != 0 {
			dst = append(dst, h[:]...)
		}
	}
	for i, id := range [...]*TaskID{&r.Parent, &r.VerifyTask, &r.RollbackTask} {
		if m&(wire.MaskParent<<i) != 0 {
			dst = append(dst, id[:]...)
		}
	}
	if m&wire.MaskClassification != 0 {
		dst = wire.AppendString(dst, r.Classification)
	}
	if m&wire.MaskRegulations != 0 {
		dst = wire.AppendUint(dst, uint64(len(r.Regulations)))
		for _, s := range r.Regulations {
			dst = wire.AppendString(dst, s)
		}
	}
	for i, s := range [...]string{r.Pack, r.Evidence, r.Detail, r.Token, r.Object, r.Old, r.New, r.Provenance} {
		if m&(wire.MaskPack<<i) != 0 {
			dst = wire.AppendString(dst, s)
		}
	}
	if m&wire.MaskOrigin != 0 {
		dst = append(dst, r.Origin[:]...)
	}
	return dst
}

func (r *Record) readV2(in *wire.Reader) {
	r.Verb = in.Bounded(wire.MaxNameBytes)
	m := in.Uint()
	if m >= wire.MaskEnd {
		in.Fail("the mask has unknown fields")
		return
	}
	if m&wire.MaskEpoch != 0 {
		r.Epoch = in.Uint()
	}
	if m&wire.MaskAttempt != 0 {
		r.Attempt = in.Uint32()
	}
	if m&wire.MaskAssigned != 0 {
		r.AssignedMillis = in.Int()
	}
	if m&wire.MaskStarted != 0 {
		r.StartedMillis = in.Int()
	}
	for i, s := range [...]*string{&r.Fleet, &r.Capability, &r.Agent, &r.Actor, &r.Approver, &r.Session, &r.StolenFrom} {
		if m&(wire.MaskFleet<<i) != 0 {
			limit := wire.MaxNameBytes
			if s == &r.Capability {
				limit = wire.MaxCapabilityBytes
			}
			*s = in.Bounded(limit)
		}
	}
	if m&wire.MaskLoads != 0 {
		r.FromLoad, r.ToLoad = in.Uint32(), in.Uint32()
	}
	for i, h := range [...]*[32]byte{&r.RequestDigest, &r.ResultDigest, &r.ParamsDigest} {
		if m&(wire.MaskRequest<<i) != 0 {
			in.Fixed(h[:])
		}
	}
	for i, id := range [...]*TaskID{&r.Parent, &r.VerifyTask, &r.RollbackTask} {
		if m&(wire.MaskParent<<i) != 0 {
			in.Fixed(id[:])
		}
	}
	if m&wire.MaskClassification != 0 {
		r.Classification = in.Bounded(wire.MaxClassificationBytes)
	}
	if m&wire.MaskRegulations != 0 {
		r.Regulations = readRegulations(in)
	}
	for i, s := range [...]*string{&r.Pack, &r.Evidence, &r.Detail, &r.Token, &r.Object, &r.Old, &r.New, &r.Provenance} {
		if m&(wire.MaskPack<<i) != 0 {
			*s = in.Bounded([...]int{wire.MaxPackBytes, wire.MaxEvidenceBytes, 2 * wire.MaxDetailBytes, wire.MaxNameBytes, wire.MaxNameBytes, wire.MaxValueBytes, wire.MaxValueBytes, wire.MaxValueBytes}[i])
		}
	}
	if m&wire.MaskOrigin != 0 {
		in.Fixed(r.Origin[:])
	}
	if in.Err == nil && r.mask() != m {
		in.Fail("a field is marked present but is empty")
	}
}

func readRegulations(r *wire.Reader) []string {
	n := r.Count(1)
	if n > wire.MaxRegulations {
		r.Fail("too many regulations")
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = r.Bounded(wire.MaxRegulationBytes)
	}
	return list
}
