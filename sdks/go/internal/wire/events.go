package wire

import "encoding/json"

type StoredEvent struct {
	Position      int64                      `json:"position"`
	Stream        string                     `json:"stream"`
	Version       int64                      `json:"version"`
	At            int64                      `json:"at_ms"`
	Type          string                     `json:"type"`
	ID            string                     `json:"id"`
	Tags          []string                   `json:"tags"`
	Time          string                     `json:"time"`
	Data          json.RawMessage            `json:"data"`
	Metadata      json.RawMessage            `json:"metadata"`
	Personal      map[string]json.RawMessage `json:"personal"`
	SchemaVersion int                        `json:"schema_version"`
}

type EventPage struct {
	Events []StoredEvent `json:"events"`
	Next   int64         `json:"next"`
}

type StreamPage struct {
	Stream StreamState   `json:"stream"`
	Events []StoredEvent `json:"events"`
	Next   int64         `json:"next"`
}

type StreamState struct {
	Last int64 `json:"last"`
}

type TakeEvents struct {
	Request string `json:"request"`
	Worker  string `json:"worker"`
	Limit   int    `json:"limit,omitzero"`
	Lease   int64  `json:"lease_ms"`
	Wait    int64  `json:"wait_ms"`
	Upcast  string `json:"upcast,omitzero"`
}

type TakenEvents struct {
	Lease     string       `json:"lease"`
	LeaseTime int64        `json:"lease_ms"`
	Events    []TakenEvent `json:"events"`
}

type TakenEvent struct {
	Key   string      `json:"key"`
	Event StoredEvent `json:"event"`
}

type EventsDone struct {
	Lease string `json:"lease"`
	// It must not be nil, which would stand for all events of the lease.
	Positions []int64 `json:"positions"`
	Release   bool    `json:"release,omitzero"`
}

type EventFailed struct {
	Lease    string `json:"lease"`
	Position int64  `json:"position"`
	Reason   string `json:"reason"`
}

type ProjectionProgress struct {
	Version  int    `json:"version"`
	Position int64  `json:"position"`
	Live     bool   `json:"live"`
	Error    string `json:"error,omitzero"`
}

type Cut struct {
	ID        string                 `json:"id"`
	Resources map[string]CutResource `json:"resources"`
}

type CutResource struct {
	Begin    []string `json:"begin"`
	Position *int64   `json:"position"`
}
