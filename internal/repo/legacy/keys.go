package legacy

import "sync"

// ResultKey is a key that a JSON object of the first release had. Today's object has its value under another name.
type ResultKey struct {
	Name string
	// From is the path of the value in today's object, with dots; after a "/", in today's document; "." is
	// the object itself. If From is empty, today's object has Name itself, and Inside adds to its value.
	From string
	// Inside are the keys of a value that is an object or a list of objects. With From, the value has no others.
	Inside []ResultKey
	// Type is the value's type in JSON Schema if it is not that of today's value.
	Type string

	convert func(today []byte) []byte // nil: the value is copied
	absent  string                    // the JSON that stands for an absent value; "": the key is absent, too
}

// ResultKeys has the keys of the first release by document: a file of docs/schema, or one type of its lines. A key is
// not here if today's object uses its name, or if nothing has its value any more.
var ResultKeys = sync.OnceValue(func() map[string][]ResultKey {
	// The parts that several objects have.
	targetKeys := joinKeys([]ResultKey{{Name: "increments", From: "shipped_increments", convert: jsonStamps}},
		copiedKeys("sent=sent_bytes resumed=resumed_bytes"),
		keysIn("standbys", copiedKeys("applied=applied_at condition=condition_name updated=updated_at"),
			[]ResultKey{{Name: "accepts_handover", From: "acceptance", Type: "boolean", convert: jsonTrue}}),
		keysIn("lags", copiedKeys("increments=behind_count since=behind_since")))
	appliedKeys := joinKeys(copiedKeys("time=applied_at"), renamedKey("tail", ".",
		[]ResultKey{{Name: "size", From: "position", convert: jsonHashedBytes}}, copiedKeys("sha256=end_hash")))
	conditionKeys := keysIn("condition", copiedKeys("next=remedy"))
	newestKeys := renamedKey("newest", "last_known",
		copiedKeys("increment last_tid created=created_at age=age_at_promotion_seconds"))
	promotionKeys := renamedKey("promotion", "promotion_report",
		copiedKeys("time=promoted_at host last_tid unapplied=unapplied_count handover"), newestKeys,
		renamedKey("missing", "missing",
			copiedKeys("increment last_tid transactions=transaction_count tids why=problem")))
	markKeys := []ResultKey{{Name: "last_time", From: "last_tid", Type: "string", convert: jsonTimeOfTID}}
	changeKeys := copiedKeys("length=length_bytes records=record_count")
	fileKeys := copiedKeys("file=data objects=object_count transactions=transaction_count in_flight=in_flight_bytes")
	sideKeys := joinKeys(copiedKeys("name=location kind=side_kind in_flight=in_flight_bytes",
		"transactions=transaction_count unsure=maybe_packed_count objects=object_count"), keysIn("last", markKeys))

	return map[string][]ResultKey{
		"backup": joinKeys(copiedKeys("end=position transactions=transaction_count stored_size=stored_bytes",
			"in_flight=in_flight_bytes"), keysIn("ship", targetKeys)),
		"ship": targetKeys,
		"list": keysIn("chains", []ResultKey{{Name: "lineage", From: "/lineage", absent: `""`}},
			keysIn("increments", []ResultKey{
				{Name: "manifest", From: "entry", Type: "boolean", convert: jsonTrue, absent: "false"},
				{Name: "epoch", From: "entry.epoch", absent: "0"},
			}, copiedKeys("end=position stored_size=stored_bytes transactions=transaction_count blobs=blob_count"))),
		"verify": renamedKey("chains", "chain_checks", copiedKeys("chain"),
			renamedKey("increments", "increment_checks", copiedKeys("stamp file start problem end=position"))),
		"recover": copiedKeys("increments=used_stamps size=size_bytes transactions=transaction_count",
			"appended=appended_bytes"),

		"watch": joinKeys(copiedKeys("increments=applied_count"), keysIn("state",
			[]ResultKey{{Name: "epoch", From: "applied.entry.epoch", absent: "0"}}, copiedKeys("source=repository"),
			keysIn("applied", appliedKeys),
			renamedKey("next", "applying", copiedKeys("stamp position last_tid whole"), appliedKeys),
			conditionKeys, promotionKeys,
			keysIn("rejoin", copiedKeys("time=rejoined_at saved=saved_path epoch=epoch_before pending=unfinished"),
				keysIn("common", markKeys)))),
		"status": joinKeys(copiedKeys("applied=applied_at size=size_bytes locked_by=locked_by_pid",
			"pending=pending_count",
			"newest_tid=newest.last_tid"), conditionKeys, promotionKeys,
			renamedKey("others", "other_masters", copiedKeys("host epoch relation common_tid common_position"))),
		"healthz": joinKeys(copiedKeys("reason=verdict next=remedy age_seconds=applied_age_seconds",
			"max_age_seconds=max_quiet_seconds listed_seconds=listed_age_seconds newest_tid=newest.last_tid",
			"created=created_at"), conditionKeys),
		"promote": joinKeys(copiedKeys("applied=applied_count already=already_promoted lag=behind_seconds"),
			[]ResultKey{{Name: "unapplied", From: "unapplied_count", absent: "0"}}, newestKeys,
			keysIn("missing", copiedKeys("transactions=transaction_count why=problem"))),
		"handover": copiedKeys("state=outcome already=already_handed_over successor=successor_host place=target",
			"epoch=successor_epoch"),
		"rejoin": joinKeys(copiedKeys("source=repository saved=saved_path listing=listing_path again=repeated_bytes",
			"needed=needed_bytes free=free_bytes"), keysIn("newest", markKeys), keysIn("common", markKeys),
			renamedKey("only", "only_here", copiedKeys("transactions=transaction_count bytes=transaction_bytes",
				"in_flight=in_flight_bytes packed=maybe_packed")),
			keysIn("transactions", changeKeys), keysIn("applied", appliedKeys)),

		"check-fs": joinKeys(fileKeys, copiedKeys("size=size_bytes end=position packed=packed_transaction_count",
			"records=record_count back_pointers=back_pointer_count deletions=deletion_count",
			"prev_mismatches=prev_mismatch_count reversed=reversed_transaction_count")),
		"index":            joinKeys(fileKeys, []ResultKey{{Name: "index", From: "data", convert: jsonIndexPath}}),
		"inspect diverged": copiedKeys("before=before_bytes bytes=diverged_bytes saved=saved_at"),
		"inspect transaction": joinKeys(copiedKeys("length=length_bytes extension_size=extension_bytes"),
			keysIn("records", copiedKeys("position=record_position size=data_bytes previous=previous_position",
				"back=back_position"))),
		"inspect end":      copiedKeys("in_flight=in_flight_bytes reason=tail_reason"),
		"diff transaction": joinKeys(changeKeys, copiedKeys("unsure=maybe_packed")),
		"diff object":      copiedKeys("a=tid_a b=tid_b unsure=maybe_packed"),
		"diff summary": joinKeys(copiedKeys("last_common=last_common_tid both=both_changed_count",
			"altered=altered_transaction_count packed=repacked_transaction_count"),
			keysIn("common", markKeys), keysIn("a", sideKeys), keysIn("b", sideKeys)),
	}
})
