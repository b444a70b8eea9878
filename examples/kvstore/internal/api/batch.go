package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const batchForm = `a batch has the form {"ops":[{"op":"put","key":"{tag}a","value":1},{"op":"delete","key":"{tag}b"}]}`

type operation struct {
	Op       string
	Key      exactString
	Value    json.RawMessage
	TTL      *string
	Revision *uint64 // required before the batch; 0: the key is absent
}

func (s call) batch(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	body, err := readJSON(r, "batch", structures.MaxCommandBytes)
	if err != nil {
		return err
	}
	var request struct{ Ops []operation }
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	switch err := decoder.Decode(&request); {
	case err != nil:
		return invalid(err.Error() + "; " + batchForm)
	case len(request.Ops) == 0:
		return invalid("the batch is empty; " + batchForm)
	case r.Header["If-Match"] != nil || r.Header["If-None-Match"] != nil:
		return invalid(`a batch takes no If-Match or If-None-Match; give its ops a "revision"`)
	}
	batch := s.store.Batch()
	for i, op := range request.Ops {
		if err := op.addTo(batch, s.limits); err != nil {
			return fmt.Errorf("ops[%d]: %w", i, err)
		}
	}
	result, err := batch.Commit(ctx, sharded.WithIdempotencyKey(r.Header.Get("Idempotency-Key")))
	if err != nil {
		return err
	}
	replyWritten(w, "", result)
	return nil
}

func (op operation) addTo(batch *sharded.Batch[[]byte], limits Limits) error {
	key := string(op.Key)
	if err := limits.checkKey(key); err != nil {
		return err
	}
	var opts []sharded.WriteOption
	if op.TTL != nil {
		ttl, err := parseTTL(*op.TTL)
		if err != nil {
			return err
		}
		opts = append(opts, ttl)
	}
	if op.Revision != nil {
		batch.Require(key, *op.Revision)
	}
	switch bare := op.Value == nil && op.TTL == nil; {
	case len(op.Value) > limits.ValueBytes:
		return tooLarge("value", limits.ValueBytes)
	case op.Op == "put" && op.Value != nil:
		batch.Put(key, op.Value, opts...)
	case op.Op == "delete" && bare:
		batch.Delete(key)
	case op.Op == "check" && bare && op.Revision != nil:
	default:
		return invalid(`op must be "put" with a value, "delete", or "check" with a revision; only "put" takes a value or ttl`)
	}
	return nil
}
