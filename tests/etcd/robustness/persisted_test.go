// The model needs the writes in the order of the log. This file infers them from the responses and the watch events.
package robustness

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

type write struct {
	request      model.EtcdRequest
	response     model.MaybeEtcdResponse
	client, call int64
	isUsed       bool
}

// The events of one revision.
type effect map[model.Event]bool

// persisted returns the grants of leases, and then the write of each revision. Requests without an effect are left out.
func persisted(t *testing.T, reports []report.ClientReport) []model.EtcdRequest {
	grants, writes := sent(reports)
	var requests []model.EtcdRequest // the empty state must know all keys
	for _, one := range writes {
		requests = append(requests, one.request)
	}
	state, err := model.NewReplay(requests).StateForRevision(1)
	require.NoError(t, err)
	for _, grant := range grants {
		state, _ = state.Step(grant)
	}
	search := inference{writes: writes, effects: watchedEffects(reports), last: report.OperationsMaxRevision(reports)}
	found, ok := search.from(state)
	require.Truef(t, ok, "no request explains revision %d, with the events %v", search.furthest, search.effects[search.furthest])
	dropWithoutEffect(reports, writes)
	return append(grants, found...)
}

type inference struct {
	writes         []*write
	effects        map[int64]effect
	last, furthest int64
}

// from backtracks, because a deletion and a revocation without responses can have the same events. Of each kind, it
// tries only the earliest request.
func (search *inference) from(state model.EtcdState) ([]model.EtcdRequest, bool) {
	if state.Revision >= search.last {
		return nil, true
	}
	search.furthest = max(search.furthest, state.Revision+1)
	tried := map[model.RequestType]bool{}
	for _, one := range search.writes {
		if one.isUsed || tried[one.request.Type] || !explains(one, state, search.effects[state.Revision+1]) {
			continue
		}
		tried[one.request.Type], one.isUsed = true, true
		next, _ := state.Step(one.request)
		if rest, ok := search.from(next); ok {
			return append([]model.EtcdRequest{one.request}, rest...), true
		}
		one.isUsed = false
		if one.response.Error == "" {
			break
		}
	}
	return nil, false
}

// dropWithoutEffect removes the writes and grants without a response that made no revision. Such a request may always count
// as lost, and each one that stays multiplies the orders that the model must try.
func dropWithoutEffect(reports []report.ClientReport, writes []*write) {
	lost := map[[2]int64]bool{}
	for _, one := range writes {
		if !one.isUsed && one.response.Error != "" {
			lost[[2]int64{one.client, one.call}] = true
		}
	}
	for place := range reports {
		reports[place].KeyValue = slices.DeleteFunc(reports[place].KeyValue, func(one porcupine.Operation) bool {
			isGrant := one.Input.(model.EtcdRequest).Type == model.LeaseGrant
			return (isGrant && one.Output.(model.MaybeEtcdResponse).Error != "") || lost[[2]int64{int64(one.ClientId), one.Call}]
		})
	}
}

// sent returns the acknowledged writes first. A revocation without a response comes last: if a deletion explains the
// same events, the lease must stay for later puts.
func sent(reports []report.ClientReport) (grants []model.EtcdRequest, writes []*write) {
	var transactions, revocations []*write
	for _, one := range reports {
		for _, operation := range one.KeyValue {
			next := &write{
				request:  operation.Input.(model.EtcdRequest),
				response: operation.Output.(model.MaybeEtcdResponse),
				client:   int64(operation.ClientId),
				call:     operation.Call,
			}
			kind, isAcknowledged := next.request.Type, next.response.Error == ""
			switch {
			case kind == model.LeaseGrant && isAcknowledged:
				grants = append(grants, next.request)
			case kind != model.Txn && kind != model.LeaseRevoke:
			case isAcknowledged:
				writes = append(writes, next)
			case kind == model.Txn:
				transactions = append(transactions, next)
			default:
				revocations = append(revocations, next)
			}
		}
	}
	slices.SortFunc(transactions, func(a, b *write) int { return cmp.Compare(a.call, b.call) })
	return grants, slices.Concat(writes, transactions, revocations)
}

func explains(one *write, before model.EtcdState, watched effect) bool {
	isAcknowledged := one.response.Error == ""
	if isAcknowledged && one.response.Revision != before.Revision+1 {
		return false
	}
	after, response := before.Step(one.request)
	if after.Revision == before.Revision || (isAcknowledged && !model.Match(one.response, response)) {
		return false
	}
	if watched == nil { // a compaction has overtaken all watches
		return isAcknowledged
	}
	return maps.Equal(difference(before, after), watched)
}

func difference(before, after model.EtcdState) effect {
	events := effect{}
	for place, key := range after.Keys {
		if stored := after.KeyValues[place]; stored != nil && stored.ModRevision == after.Revision {
			events[model.Event{Type: model.PutOperation, Key: key, Value: stored.Value}] = true
		} else if stored == nil && before.KeyValues[place] != nil {
			events[model.Event{Type: model.DeleteOperation, Key: key}] = true
		}
	}
	return events
}

// watchedEffects uses only the watches of all keys, because others may see a part of a revision.
func watchedEffects(reports []report.ClientReport) map[int64]effect {
	effects := map[int64]effect{}
	for _, one := range reports {
		for _, watch := range one.Watch {
			if watch.Request.Key != "" {
				continue
			}
			for _, response := range watch.Responses {
				for _, event := range response.Events {
					if effects[event.Revision] == nil {
						effects[event.Revision] = effect{}
					}
					effects[event.Revision][event.Event] = true
				}
			}
		}
	}
	return effects
}
