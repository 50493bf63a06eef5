// The keys and values with which the cases work.

package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

const prefix = "/app/items/"

type inputs struct {
	name string
	// key returns names in one directory, which sort like their numbers.
	key       func(number int) string
	value     func(seed, size int) string
	valueSize int
	// ascending says that the keys are written in their order, instead of a scattered one.
	ascending bool
}

var allInputs = []inputs{
	{name: "json", key: shortKey, value: jsonValue, valueSize: 1000},
	{name: "protobuf", key: shortKey, value: protobufValue, valueSize: 300, ascending: true},
	{name: "random", key: longKey, value: randomValue, valueSize: 4000},
}

var input = allInputs[0]

func inputNames() []string {
	return times(len(allInputs), func(at int) string { return allInputs[at].name })
}

func chooseInputs(name string) error {
	at := slices.Index(inputNames(), name)
	if at < 0 {
		return fmt.Errorf("expected one of %v", inputNames())
	}
	input = allInputs[at]
	return nil
}

// setting describes the flags in which readings must agree to be in one table.
func setting() string { return fmt.Sprintf("-inputs %s -scale %v", input.name, *scale) }

func key(number int) string { return prefix + input.key(number) }
func value(seed int) string { return input.value(seed, input.valueSize) }

func shortKey(number int) string { return fmt.Sprintf("%08d", number) }

// longKey is like the namespace and the name of a pod.
func longKey(number int) string {
	hash := rand.NewPCG(uint64(number), 3).Uint64()
	return fmt.Sprintf("team-%06d-production.checkout-service-%02d-%010x-%05x",
		number/100, number%100, hash>>24, hash&0xfffff)
}

var fieldNames = []string{"name", "namespace", "image", "resourceVersion", "lastTransitionTime", "containerID", "status"}

// jsonValue compresses to about half.
func jsonValue(seed, size int) string {
	random := rand.New(rand.NewPCG(uint64(seed), 1))
	text := []byte("{")
	for at := 0; len(text) < size-40; at++ {
		field := fieldNames[random.IntN(len(fieldNames))]
		text = fmt.Appendf(text, `"%s%d":"app-%06x",`, field, at, random.IntN(1<<24))
	}
	return string(text) + `"end":true}`
}

// protobufValue has short texts, hashes and numbers.
func protobufValue(seed, size int) string {
	random := rand.New(rand.NewPCG(uint64(seed), 1))
	var data []byte
	for len(data) < size-20 {
		data = protowire.AppendTag(data, 1, protowire.BytesType)
		data = protowire.AppendString(data, fieldNames[random.IntN(len(fieldNames))])
		data = protowire.AppendTag(data, 2, protowire.BytesType)
		data = protowire.AppendString(data, fmt.Sprintf("%08x", random.Uint32()))
		data = protowire.AppendTag(data, 3, protowire.VarintType)
		data = protowire.AppendVarint(data, random.Uint64N(1<<28))
	}
	return string(data)
}

// randomValue does not compress, like an encrypted one.
func randomValue(seed, size int) string {
	var state [32]byte
	binary.LittleEndian.PutUint64(state[:], uint64(seed))
	data := make([]byte, size)
	rand.NewChaCha8(state).Read(data)
	return string(data)
}
