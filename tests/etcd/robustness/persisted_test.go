// The model needs the writes in the order of the log. This file infers them from the responses and the watch events.
package robustness

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

type write struct {
	request  model.EtcdRequest
	response model.MaybeEtcdResponse
}

// The events of one revision.
type effect map[model.Event]bool

// persisted returns the grants of leases, and then the write of each revision. Requests without an effect are left out.
func persisted(t *testing.T, reports []report.ClientReport) []model.EtcdRequest {
	grants, writes := sent(reports)
	state, err := model.NewReplay(nil).StateForRevision(1)
	require.NoError(t, err)
	for _, grant := range grants {
		state, _ = state.Step(grant)
	}
	found, effects := grants, watchedEffects(reports)
	for last := newestRevision(reports); state.Revision < last; {
		revision := state.Revision + 1
		place := slices.IndexFunc(writes, func(one write) bool { return explains(one, state, effects[revision]) })
		require.NotEqualf(t, -1, place, "no request explains revision %d, with the events %v", revision, effects[revision])
		found = append(found, writes[place].request)
		state, _ = state.Step(writes[place].request)
		writes = slices.Delete(writes, place, place+1)
	}
	return found
}

// sent returns the acknowledged writes first. A revocation without a response comes last: if a deletion explains the
// same events, the lease must stay for later puts.
func sent(reports []report.ClientReport) (grants []model.EtcdRequest, writes []write) {
	var transactions, revocations []write
	for _, one := range reports {
		for _, operation := range one.KeyValue {
			next := write{operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)}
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
	return grants, slices.Concat(writes, transactions, revocations)
}

func explains(one write, before model.EtcdState, watched effect) bool {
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
	for key, stored := range after.KeyValues {
		if stored.ModRevision == after.Revision {
			events[model.Event{Type: model.PutOperation, Key: key, Value: stored.Value}] = true
		}
	}
	for key := range before.KeyValues {
		if _, stays := after.KeyValues[key]; !stays {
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

func newestRevision(reports []report.ClientReport) (newest int64) {
	for _, one := range reports {
		for _, operation := range one.KeyValue {
			newest = max(newest, operation.Output.(model.MaybeEtcdResponse).Revision)
		}
	}
	return newest
}
