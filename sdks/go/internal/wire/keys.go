package wire

import "encoding/json"

type BeginKey struct {
	Request     string            `json:"request,omitzero"`
	Caller      string            `json:"caller,omitzero"`
	Fingerprint map[string]string `json:"fingerprint"`
	IfUnknown   string            `json:"if_unknown,omitzero"`
	Lease       int64             `json:"lease_ms,omitzero"`
	Retain      int64             `json:"retain_ms,omitzero"`
	Wait        int64             `json:"wait_ms,omitzero"`
	Look        bool              `json:"look,omitzero"`
}

// BegunKey has a KeyRun if its state is "running", and a KeyReplay if that is "done".
type BegunKey struct {
	State string `json:"state"`
	KeyRun
	KeyReplay
}

type KeyRun struct {
	Scope   string          `json:"scope"`
	Owner   string          `json:"owner"`
	Attempt int             `json:"attempt"`
	Lease   int64           `json:"lease_ms"`
	Points  []RecoveryPoint `json:"points"`
}

type KeyReplay struct {
	Response  StoredResponse `json:"response"`
	ExpiresAt int64          `json:"expires_at_ms"`
}

type RecoveryPoint struct {
	Name string          `json:"name"`
	Data json.RawMessage `json:"data"`
}

type CheckpointKey struct {
	Owner string        `json:"owner"`
	Point RecoveryPoint `json:"point"`
}

type CompleteKey struct {
	Owner    string          `json:"owner"`
	End      string          `json:"end"`
	Response *StoredResponse `json:"response,omitzero"`
}

type StoredResponse struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers,omitempty"`
	Body    string            `json:"body,omitzero"`
	Base64  bool              `json:"base64,omitzero"`
	Omitted bool              `json:"omitted,omitzero"`
}
