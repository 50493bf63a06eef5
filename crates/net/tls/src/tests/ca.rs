//! A CA that issues certificates for tests.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose as Usage, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;

pub(crate) struct Ca {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
    dir: TempDir,
}

#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
}

pub(crate) struct Leaf {
    pub(crate) common_name: &'static str,
    pub(crate) names: &'static [&'static str],
    pub(crate) usages: Vec<Usage>,
    pub(crate) serial: u64,
    pub(crate) years: (i32, i32),
    pub(crate) is_ca: bool,
}

/// Returns the default parameters of a CA certificate.
pub(crate) fn ca_params(name: &'static str) -> CertificateParams {
    ca_params_for(name, (2020, 2120))
}

impl Default for Leaf {
    /// Returns a certificate that is valid for clients and for servers on this machine.
    fn default() -> Leaf {
        Leaf {
            common_name: "leaf",
            names: &["localhost", "127.0.0.1"],
            usages: vec![Usage::ServerAuth, Usage::ClientAuth],
            serial: 7,
            years: (2020, 2120),
            is_ca: false,
        }
    }
}

impl Leaf {
    /// Returns a certificate with a common name and no alternative names.
    pub(crate) fn named(common_name: &'static str) -> Leaf {
        Leaf { common_name, names: &[], ..Leaf::default() }
    }

    pub(crate) fn params(&self) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.not_before = date_time_ymd(self.years.0, 1, 1);
        params.not_after = date_time_ymd(self.years.1, 1, 1);
        params.serial_number = Some(SerialNumber::from(self.serial));
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, self.common_name);
        params.extended_key_usages = self.usages.clone();
        params.subject_alt_names = self.names.iter().map(|name| alternative(name)).collect();
        if self.is_ca {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        }
        params
    }
}

fn alternative(name: &str) -> SanType {
    match name.parse() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) => SanType::DnsName(name.try_into().unwrap()),
    }
}

fn ca_params_for(name: &'static str, years: (i32, i32)) -> CertificateParams {
    let usages = Vec::new();
    Leaf { common_name: name, names: &[], usages, serial: 1, years, is_ca: true }.params()
}

impl Ca {
    /// Creates a root CA.
    pub(crate) fn new(name: &'static str) -> Ca {
        Ca::valid_in(name, (2020, 2120))
    }

    /// Creates a root CA that is valid between these years.
    pub(crate) fn valid_in(name: &'static str, years: (i32, i32)) -> Ca {
        let params = ca_params_for(name, years);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Ca { issuer: Issuer::new(params, key), pem, dir: TempDir::new().unwrap() }
    }

    /// Creates an intermediate CA.
    pub(crate) fn below(&self, name: &'static str) -> Ca {
        self.below_with(ca_params_for(name, (2020, 2120)))
    }

    pub(crate) fn below_with(&self, params: CertificateParams) -> Ca {
        let key = KeyPair::generate().unwrap();
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem();
        Ca { issuer: Issuer::new(params, key), pem, dir: TempDir::new().unwrap() }
    }

    pub(crate) fn issue(&self, leaf: &Leaf) -> Pair {
        self.issue_with(leaf.params(), "")
    }

    /// Issues a certificate whose file also contains this CA's certificate.
    pub(crate) fn issue_chain(&self, leaf: &Leaf) -> Pair {
        self.issue_with(leaf.params(), &self.pem)
    }

    /// Issues a certificate, and appends `more` to its file.
    pub(crate) fn issue_with(&self, params: CertificateParams, more: &str) -> Pair {
        let key = KeyPair::generate().unwrap();
        let pem = params.signed_by(&key, &self.issuer).unwrap().pem() + more;
        let count = fs::read_dir(self.dir.path()).unwrap().count();
        let path = |end: &str| self.dir.path().join(format!("{count}.{end}"));
        let pair = Pair { cert: path("crt"), key: path("key") };
        fs::write(&pair.cert, pem).unwrap();
        fs::write(&pair.key, key.serialize_pem()).unwrap();
        pair
    }

    /// Writes this CA's certificate to a file.
    pub(crate) fn file(&self) -> PathBuf {
        self.write("ca.crt", self.pem.as_bytes())
    }

    /// Writes a revocation list to a file.
    pub(crate) fn revocations(&self, serials: &[u64]) -> PathBuf {
        self.write("revoked.crl", &self.revocation_list(serials))
    }

    /// Returns a revocation list in DER.
    pub(crate) fn revocation_list(&self, serials: &[u64]) -> Vec<u8> {
        let revoked = |serial: &u64| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: date_time_ymd(2021, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2021, 1, 1),
            next_update: date_time_ymd(2022, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().der().to_vec()
    }

    /// Writes a file in this CA's temporary directory.
    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    }
}

pub(crate) fn testdata(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

pub(crate) fn testdata_pair(name: &str) -> Pair {
    Pair { cert: testdata(&format!("{name}.crt")), key: testdata(&format!("{name}.key")) }
}
