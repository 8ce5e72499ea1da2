package main

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/cmd/zodbrepl/internal/fscheck"
	"zodbrepl/cmd/zodbrepl/internal/inplace"
	"zodbrepl/cmd/zodbrepl/internal/nodecheck"
	"zodbrepl/cmd/zodbrepl/internal/prune"
	"zodbrepl/cmd/zodbrepl/internal/render"
	"zodbrepl/cmd/zodbrepl/internal/round"
	"zodbrepl/cmd/zodbrepl/internal/setup"
	"zodbrepl/cmd/zodbrepl/internal/siterepair"
	"zodbrepl/cmd/zodbrepl/internal/verification"
	"zodbrepl/filestorage"
	"zodbrepl/incremental/copies/retire"
	"zodbrepl/incremental/repository"
	"zodbrepl/restore/browse/classes"
	"zodbrepl/restore/browse/diskusage"
	"zodbrepl/restore/browse/dump"
	"zodbrepl/restore/browse/inventory"
	"zodbrepl/restore/browse/itemhistory"
	"zodbrepl/restore/handover"
	"zodbrepl/restore/monitor"
	"zodbrepl/restore/standby"
	"zodbrepl/transport"
)

// shared is the file of the definitions that all schemas use.
const shared = "definitions.json"

// sources is the root of the source tree.
var sources = func() string {
	here, err := filepath.Abs("../..")
	if err != nil {
		panic(err)
	}
	return here
}()

// documents are the Go types of every result in JSON. A command with several types prints one of them on each line.
var documents = map[string][]any{
	"backup":   {round.Result{}},
	"check":    {nodecheck.Result{}},
	"check-fs": {fscheck.Result{}},
	"config":   {configDocument{}},
	"diff":     {transactionLine{}, objectLine{}, summaryLine{}},
	"drill":    {repository.Drill{}},
	"du":       {diskusage.Result{}},
	"dump":     {dump.Result{}},
	"export":   {exportDocument{}},
	"find":     {inventory.Matches{}, classes.Uses{}},
	"handover": {handover.Result{}},
	"healthz":  {monitor.Report{}},
	"index":    {filestorage.FileReport{}},
	"init":     {setup.Result{}},
	"inspect":  {render.DivergedLine{}, render.ShownTransaction{}, render.EndLine{}},
	"keygen":   {keygenDocument{}},
	"list":     {repository.Listing{}},
	"log":      {logDocument{}},
	"ls":       {lsDocument{}},
	"notify":   {notification{}},
	"promote":  {standby.PromoteResult{}},
	"prune":    {prune.Result{}},
	"recover":  {inplace.Result{}},
	"rejoin":   {rejoinDocument{}},
	"repair":   {siterepair.Result{}},
	"retire":   {retire.Result{}},
	"show":     {itemhistory.Result{}},
	"role":     {monitor.RoleReport{}},
	"serve":    {monitor.Sites{}},
	"ship":     {[]transport.TargetResult{}},
	"status":   {monitor.Status{}},
	"verify":   {verification.Result{}},
	"version":  {versionDocument{}},
	"wait":     {waitDocument{}},
	"watch":    {standby.WatchResult{}},
}

// object is a JSON object.
type object = map[string]any

// reflection derives the schemas from the Go types, without descriptions and other words for people.
type reflection struct {
	t    *testing.T
	keys object // the type of each key
	defs object // the objects
	from map[string]reflect.Type
}

func ref(name string) object { return object{"$ref": shared + "#/$defs/" + name} }

func (r *reflection) value(t reflect.Type) object {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return r.value(t.Elem())
	case reflect.Slice:
		return object{"type": "array", "items": r.value(t.Elem())}
	case reflect.Struct:
		return r.object(t)
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number"}
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return object{"type": "integer"}
	}
	r.t.Fatalf("%s has no form in the schema", t)
	return nil
}

// releasedNames gives a type the name that it has in the released schemas.
var releasedNames = strings.NewReplacer("verification.Result", "incremental.VerifyResult",
	"verification.CopyCheck", "copyCheck", "siterepair.Result", "repair.Result",
	"fscheck.Result", "checkFSDocument",
	"main.rejoinDocument", "rejoin.Result",
	"prune.Result", "incremental.PruneResult", "inplace.Result", "restore.RecoverResult",
	"inplace.UndoneWork", "undoneWork",
	"main.exportDocument", "export.Result", "round.Result", "backupDocument",
	"main.lsDocument", "look.Listing", "itemhistory.Result", "look.Object", "diskusage.Result", "look.Usage",
	"dump.Result", "look.Dumped", "classes.Uses", "look.ClassUses", "statediff.", "changes.",
	"period.", "look.", "inventory.", "look.", "itemhistory.", "look.", "diskusage.", "look.",
	"main.", "", "repository.", "incremental.", "hints.", "incremental.",
	"verify.", "incremental.",
	"browse.", "look.", "patchstate.", "patching.", "setup.Result", "initDocument", "setup.", "",
	"nodecheck.Result", "checked", "render.D", "d", "render.E", "e", "render.S", "s", "render.", "",
	"catalog.Moment", "restore.Moment",
	"retention.", "incremental.")

// object adds the definition of a struct, under the name of its package and type.
func (r *reflection) object(t reflect.Type) object {
	name := releasedNames.Replace(t.String())
	if known := r.from[name]; known != nil {
		require.Equal(r.t, known, t, "two types are named %s", name)
		return ref(name)
	}
	r.from[name] = t
	properties, required := object{}, []any{}
	for _, f := range reflect.VisibleFields(t) {
		key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous || !f.IsExported() || key == "-" {
			continue
		}
		require.NotEmpty(r.t, key, "%s.%s has no tag", t, f.Name)
		form := r.value(f.Type)
		if options == "string" { // a number of 64 bits
			form = object{"type": "string"}
		}
		if known, ok := r.keys[key]; ok {
			require.Equal(r.t, known, form, "the key %q of %s has two types", key, t)
		}
		r.keys[key] = form
		properties[key] = ref(key)
		if !strings.HasPrefix(options, "omit") {
			required = append(required, key)
		}
	}
	slices.SortFunc(required, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
	r.defs[name] = object{"type": "object", "properties": properties, "required": required,
		"additionalProperties": false}
	return ref(name)
}

// schemas returns the content of each file of the directory, without the words for people.
func (r *reflection) schemas() object {
	files := object{}
	for _, name := range slices.Sorted(maps.Keys(documents)) {
		var lines []any
		for _, d := range documents[name] {
			lines = append(lines, r.value(reflect.TypeOf(d)))
		}
		files[name+".json"] = lines[0]
		if len(lines) > 1 {
			files[name+".json"] = object{"oneOf": lines}
		}
	}
	defs := maps.Clone(r.defs)
	for key, form := range r.keys {
		require.NotContains(r.t, defs, key)
		defs[key] = form
	}
	files[shared] = object{"$defs": defs}
	return files
}

// readSchemas returns the content of each file of the directory.
func readSchemas(t *testing.T) object {
	names, err := filepath.Glob(filepath.Join(sources, "docs/schema/*.json"))
	require.NoError(t, err)
	files := object{}
	for _, name := range names {
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		var content object
		require.NoError(t, json.Unmarshal(b, &content), name)
		files[filepath.Base(name)] = content
	}
	return files
}

// bare removes from a schema what a Go type does not say.
func bare(v any) any {
	switch v := v.(type) {
	case object:
		to := object{}
		for key, value := range v {
			switch key {
			case "$schema", "title", "description", "pattern", "minimum", "enum":
				if _, word := value.(object); !word { // else it is a key of a result
					continue
				}
			}
			to[key] = bare(value)
		}
		return to
	case []any:
		to := make([]any, len(v))
		for i := range v {
			to[i] = bare(v[i])
		}
		return to
	}
	return v
}

func TestTheSchemasHaveTheKeysAndTypesOfTheResults(t *testing.T) {
	r := &reflection{t: t, keys: object{}, defs: object{}, from: map[string]reflect.Type{}}
	b, err := json.Marshal(r.schemas())
	require.NoError(t, err)
	var want object
	require.NoError(t, json.Unmarshal(b, &want))
	files := readSchemas(t)
	defs := files[shared].(object)["$defs"].(object)
	wantDefs, have := want[shared].(object)["$defs"].(object), bare(defs).(object)
	require.ElementsMatch(t, slices.Collect(maps.Keys(wantDefs)), slices.Collect(maps.Keys(have)))
	for name, def := range have {
		require.Equal(t, wantDefs[name], def, "%s in docs/schema differs from the Go type", name)
		require.NotEmpty(t, defs[name].(object)["description"], "%s is not described", name)
	}
	delete(want, shared)
	delete(files, shared)
	require.Equal(t, want, bare(files), "docs/schema differs from the Go types")
}

// environment is that of the test process before a test has changed it: the go command finds its caches there.
var environment = os.Environ()

// isJSON builds scripts/isjson beside the commands of TestMain, which removes them all, and returns its path.
var isJSON = sync.OnceValues(func() (string, error) {
	command, err := exec.LookPath("zodbrepl")
	if err != nil {
		return "", err
	}
	path := filepath.Join(filepath.Dir(command), "isjson")
	build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-s", "-o", path, "./scripts/isjson")
	build.Dir, build.Env = sources, append(environment, "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return path, nil
})

// checkJSON checks one or more values against the schema of a command.
func checkJSON(command string, content []byte) error {
	program, err := isJSON()
	if err != nil {
		return err
	}
	check := exec.Command(program, filepath.Join(sources, "docs/schema", command+".json"))
	check.Stdin = bytes.NewReader(content)
	if out, err := check.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func TestAResultThatDiffersFromItsSchemaIsFound(t *testing.T) {
	const good = `{"last_tid": "0000000000000001", "standbys": []}`
	require.NoError(t, checkJSON("wait", []byte(good+good)))
	for _, bad := range []string{"", good + "{}", good + "done", strings.Replace(good, "[]", "1", 1)} {
		require.Error(t, checkJSON("wait", []byte(bad)), bad)
	}
}
