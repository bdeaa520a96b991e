package wire

type WorkerPoll struct {
	Worker     string         `json:"worker"`
	Sagas      []string       `json:"sagas"`
	Capacity   int            `json:"capacity"`
	Take       int            `json:"take"`
	TakeByStep map[string]int `json:"take_by_step,omitempty"`
	Wait       int64          `json:"wait_ms"`
	Running    []string       `json:"running,omitempty"`
	Results    []WorkerResult `json:"results,omitempty"`
	Silent     int64          `json:"silent_ms"`
	Stopping   bool           `json:"stopping,omitzero"`
}

type WorkerResult struct {
	Lease     string           `json:"lease"`
	Outcome   string           `json:"outcome"`
	Body      string           `json:"body,omitzero"`
	NeedsUndo bool             `json:"needs_undo,omitzero"`
	Exception *WorkerException `json:"exception,omitzero"`
	Function  string           `json:"function,omitzero"`
}

type WorkerException struct {
	Type    string `json:"type"`
	Message string `json:"message"`
	Stack   string `json:"stack"`
}

type WorkerOrders struct {
	Lease              int64        `json:"lease_ms"`
	Calls              []WorkerCall `json:"calls"`
	Stop               []WorkerStop `json:"stop"`
	SendAgain          []string     `json:"send_again"`
	TakesFunctionNames bool         `json:"takes_function_names"`
}

type WorkerCall struct {
	Lease   string            `json:"lease"`
	GID     string            `json:"gid"`
	Branch  string            `json:"branch"`
	Saga    string            `json:"saga"`
	Version int               `json:"version"`
	Step    string            `json:"step"`
	Verb    string            `json:"verb"`
	Attempt int               `json:"attempt"`
	Timeout int64             `json:"timeout_ms"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body"`
}

type WorkerStop struct {
	Lease  string `json:"lease"`
	Reason string `json:"reason"`
}
