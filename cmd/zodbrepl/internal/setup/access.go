package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/setup/worker"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/crashpoint"
	"zodbrepl/transport/s3/accesskey"
)

// newAccessKey is an access key that has opened a bucket, and is still to be stored.
type newAccessKey struct {
	db     *initDatabase
	target site.Address
	key    accesskey.Key
}

func (s *surveyor) newAccessKeyOf(target site.Address) accesskey.Key {
	if i := slices.IndexFunc(s.accessKeys, func(k newAccessKey) bool { return k.target.Is(target) }); i >= 0 {
		return s.accessKeys[i].key
	}
	return accesskey.Key{}
}

// surveyWithAccess reads a target. For a bucket it tries the access key of the environment, else those that the
// user of the database has, else one that a person types. Only a key that works is kept.
func (s *surveyor) surveyWithAccess(ctx context.Context, db *initDatabase, target site.Address) error {
	if !target.IsBucket || optionsOf(target).Has("profile") {
		return s.survey(ctx, db, target).err
	}
	stored, isStored, _ := accesskey.Load(s.Config, target.String()) // a new key replaces one that is damaged
	key, isTemporary := accesskey.FromEnvironment()
	if isTemporary {
		s.warn("the access key of this shell expires, so it is not stored for the service")
		key.ID, key.Secret = "", ""
	}
	key.Endpoint, key.Region = cmp.Or(key.Endpoint, stored.Endpoint), cmp.Or(key.Region, stored.Region)
	key.CABundle = cmp.Or(key.CABundle, stored.CABundle)

	// The key of the shell may be for a target that is being added, and not for one that has its own.
	isKnown := slices.ContainsFunc(site.Of(db.settings).Addresses(), target.Is)
	var err error
	if key.ID != "" {
		err = s.tryAccessKey(ctx, db, target, key)
	}
	if key.ID == "" || needsOtherAccess(err) && isStored && isKnown {
		if err != nil {
			s.warn("the access key of this shell is not stored for %s: %s", target.Name, err)
		}
		err = s.tryAccessKey(ctx, db, target, accesskey.Key{})
	}
	if n := len(s.accessKeys); needsOtherAccess(err) && n > 0 { // databases share a bucket
		if s.tryAccessKey(ctx, db, target, s.accessKeys[n-1].key) == nil {
			return nil
		}
	}

	hasTriedKey := key.ID != "" || isStored
	for ; s.dialog != nil && needsOtherAccess(err) && ctx.Err() == nil; hasTriedKey = true {
		if hasTriedKey || errors.Is(err, fault.Absent) || errors.Is(err, fault.Unreachable) {
			fmt.Fprintln(s.dialog.out, fault.Line(err))
		}
		typed, unanswered := s.askAccessKey(ctx, target, key)
		if unanswered != nil || typed.ID == "" {
			return cmp.Or(unanswered, err)
		}
		err = s.tryAccessKey(ctx, db, target, typed)
	}
	return err
}

// needsOtherAccess reports whether another access key or endpoint might open a bucket.
func needsOtherAccess(err error) bool { return err != nil && !errors.Is(err, worker.ErrKey) }

// tryAccessKey reads a target again with a key, or with none of init's.
func (s *surveyor) tryAccessKey(ctx context.Context, db *initDatabase, target site.Address, key accesskey.Key) error {
	if err := s.refuseSharedAccessKey(db, key.ID); err != nil {
		return err
	}
	before := s.accessKeys
	if key.ID != "" {
		s.accessKeys = append(slices.Clip(before), newAccessKey{db, target, key})
	}
	delete(s.surveys, target.Name)
	err := s.survey(ctx, db, target).err
	if err != nil {
		s.accessKeys = before
	}
	return err
}

// askAccessKey returns a key without an ID if the person gives up.
func (s *surveyor) askAccessKey(ctx context.Context, target site.Address, key accesskey.Key) (_ accesskey.Key,
	err error) {
	key.ID, err = s.dialog.line(ctx, "Access key ID for "+target.Name+" (Enter gives up):")
	if err != nil || key.ID == "" {
		return key, err
	}
	err = s.dialog.hidden(ctx, "Secret access key (it is not shown):", func(line func() (string, error)) (err error) {
		key.Secret, err = line()
		return err
	})
	if err != nil || optionsOf(target).Has("endpoint") {
		return key, err
	}
	err = s.dialog.ask(ctx, "URL of the store ["+cmp.Or(key.Endpoint, "AWS")+"]:", func(answer string) (err error) {
		if answer != "" {
			key.Endpoint, err = accesskey.ParseEndpoint(answer)
		}
		return err
	})
	return key, err
}

// storeAccessKeys stores the new keys where root and the user of each database find them.
func (s *surveyor) storeAccessKeys(ctx context.Context) error {
	for _, k := range s.accessKeys {
		if stored, ok, _ := accesskey.Load(s.Config, k.target.String()); ok && stored == k.key {
			continue
		}
		path, err := accesskey.Store(s.Config, k.target.String(), k.key, k.db.owner.File)
		if err != nil {
			return err
		}
		s.wrote(path)
		crashpoint.At(ctx, "init: access key stored")
	}
	return nil
}
