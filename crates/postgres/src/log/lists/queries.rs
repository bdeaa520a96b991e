//! The queries of lists that differ between the layouts of a store.

/// One query. Both texts have the same parameters and columns.
pub(super) struct QueryByLayout {
    /// For a store with the table `finished`.
    pub current: &'static str,
    /// For a store that is not migrated yet.
    pub unmigrated: &'static str,
}

/// The sums keep the indexes out of the plan: reading a table in its order is quicker.
macro_rules! scan {
    ($streams:literal) => {
        concat!(
            "SELECT name, state, label, is_open, changed_at_ms, last_position FROM ",
            $streams,
            " WHERE kind + 0 = $1 AND last_position + 0 < $2 AND (is_open OR NOT $4) \
            AND (cardinality($5) = 0 OR state = ANY ($5)) \
            AND ($6 = '' OR position($6 IN label) > 0 AND \
                position(' '::bytea || $6 || ' '::bytea IN ' '::bytea || label || ' '::bytea) > 0) \
            AND ($7 = '' OR position($7 IN label) > 0 \
                AND position(' '::bytea || $7 IN ' '::bytea || label) > 0) \
            AND ($8 = '' OR substring(name FOR length($8)) = $8) \
            ORDER BY last_position + 0 DESC LIMIT $3"
        )
    };
}

/// A page of a list, from all streams of the log.
pub(super) const SCAN: QueryByLayout = QueryByLayout {
    current: scan!(
        "(SELECT kind, name, state, label, is_open, changed_at_ms, last_position FROM {s}.stream \
        UNION ALL SELECT kind, name, state, label, false, changed_at_ms, last_position \
        FROM {s}.finished) AS streams"
    ),
    unmigrated: scan!("{s}.stream"),
};

/// The name at which a page by names stops looking.
pub(super) const END_OF_WALK: QueryByLayout = QueryByLayout {
    current: "SELECT * FROM {s}.end_of_walk($1, $2, $3, $4) AS name",
    unmigrated: "SELECT name FROM {s}.stream WHERE kind = $1 AND name >= $2 AND name < $3 \
        ORDER BY name DESC OFFSET $4 LIMIT 1",
};

/// The subquery's `OFFSET` keeps the filters from choosing another index than that of names.
pub(super) const BY_NAME: QueryByLayout = QueryByLayout {
    current: "SELECT * FROM {s}.list_by_name($1, $2, $3, $4, $5, $6, $7, $8, $9)",
    unmigrated: "SELECT name, state, label, is_open, changed_at_ms, last_position FROM ( \
            SELECT * FROM {s}.stream WHERE kind = $1 AND name >= $2 AND name < $3 \
            ORDER BY name DESC OFFSET 0) AS walk \
        WHERE changed_at_ms >= $5 AND (is_open OR NOT $6) \
            AND (cardinality($7) = 0 OR state = ANY ($7)) \
            AND position($8 IN ' '::bytea || label || ' '::bytea) > 0 \
            AND position($9 IN ' '::bytea || label) > 0 \
        ORDER BY name DESC LIMIT $4",
};

/// A page of marks in one row, because a row for each stream would take ten times the memory. Pages
/// go by name, which a stream keeps when it changes between two of them.
pub(super) const MARKS: QueryByLayout = QueryByLayout {
    current: "SELECT * FROM {s}.marks_below($1, $2, $3)",
    unmigrated: "SELECT array_agg(name), array_agg(coalesce(mark, '')) FROM ( \
        SELECT name, mark FROM {s}.stream WHERE kind = $1 AND name < $2 \
        ORDER BY name DESC LIMIT $3) AS page",
};

/// One of the names in a range. The order makes every plan use the index of names.
pub(super) const ANY_NAME: QueryByLayout = QueryByLayout {
    current: "SELECT * FROM {s}.any_name($1, $2, $3)",
    unmigrated: "SELECT name FROM {s}.stream WHERE kind = $1 AND name >= $2 AND name < $3 \
        ORDER BY name LIMIT 1",
};
