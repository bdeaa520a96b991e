package wire

type TakeSessionLease struct {
	Resources []string `json:"resources"`
	Deadline  int64    `json:"deadline_ms"`
}

type SessionLease struct {
	GIDPrefix   string                     `json:"gid_prefix"`
	FirstNumber int                        `json:"first_number"`
	LastNumber  int                        `json:"last_number"`
	Usable      int64                      `json:"usable_ms"`
	Deadline    int64                      `json:"deadline_ms"`
	Secret      string                     `json:"secret"`
	Sessions    map[string]SessionTemplate `json:"sessions"`
	Unavailable []string                   `json:"unavailable"`
}

type SessionTemplate struct {
	Letter  string   `json:"letter"`
	Session Session  `json:"session"`
	Decide  []string `json:"decide"`

	QuickBegin []string          `json:"quick_begin"`
	Unguarded  *UnguardedSession `json:"unguarded"`
}

type UnguardedSession struct {
	Begin   []string `json:"begin"`
	Guard   []string `json:"guard"`
	Prepare []string `json:"prepare"`
	Decide  []string `json:"decide"`

	Bound BoundSession `json:"bound"`
}

type BoundSession struct {
	Begin   []BoundStatement `json:"begin"`
	Prepare []BoundStatement `json:"prepare"`
	Decide  []BoundStatement `json:"decide"`
}

type BoundStatement struct {
	Text   string   `json:"text"`
	Params []string `json:"params"`
}

type LeasedWork struct {
	Secret       string          `json:"secret"`
	Deadline     int64           `json:"deadline"`
	Sessions     []SessionBranch `json:"sessions,omitempty"`
	IsDecideSent bool            `json:"is_decide_sent,omitzero"`
}

type OpenLeased struct {
	Owner  string     `json:"owner"`
	Leased LeasedWork `json:"leased"`
}

type ReportDecided struct {
	GIDPrefix string           `json:"gid_prefix"`
	Secret    string           `json:"secret"`
	Decided   map[string][]int `json:"decided"`
}
