#!/bin/sh
# Makes the files of this directory. Needs OpenSSL 3.5 or later.
set -eu
rsa() { name=$1 bits=$2 && shift 2 && openssl genpkey -quiet -algorithm RSA -pkeyopt "rsa_keygen_bits:$bits" "$@" -out "$name.key"; }
ec() { openssl ecparam -genkey -noout -name "$@"; }
certify() {
  name=$1 && shift
  openssl req -x509 -key "$name.key" -subj "/CN=$name" -addext subjectAltName=IP:127.0.0.1 \
    -not_before 20200101000000Z -not_after 21200101000000Z "$@" -out "$name.crt"
}
leaf() { certify "$@" -addext basicConstraints=CA:FALSE; }

# Keys that work, each with a self-signed certificate.
ec prime256v1 | openssl ec -no_public -out ec-no-public-sec1.key
ec secp384r1 | openssl ec -no_public | openssl pkcs8 -topk8 -nocrypt -out ec-no-public-pkcs8.key
rsa rsa-3000 3000
rsa rsa-8192 8192
rsa rsa-exponent-3 2048 -pkeyopt rsa_keygen_pubexp:3
openssl genpkey -algorithm ML-DSA-44 -provparam ml-dsa.output_formats=seed-only -out ml-dsa-seed.key
openssl genpkey -algorithm ML-DSA-44 -provparam ml-dsa.output_formats=seed-priv -out ml-dsa-both.key
for name in ec-no-public-sec1 ec-no-public-pkcs8 rsa-3000 rsa-8192 rsa-exponent-3 ml-dsa-seed ml-dsa-both; do
  certify $name
done

# A certificate whose signature is refused.
ec prime256v1 -out sha1.key
leaf sha1 -CA rsa-3000.crt -CAkey rsa-3000.key -sha1

# Keys that are refused.
rsa rsa-1024 1024
rsa rsa-three-primes 2048 -pkeyopt rsa_keygen_primes:3
openssl genpkey -quiet -algorithm RSA-PSS -out rsa-pss.key
ec secp224r1 -out p224.key
ec secp256k1 | openssl pkcs8 -topk8 -nocrypt -out secp256k1.key
openssl genpkey -algorithm ED448 -out ed448.key
