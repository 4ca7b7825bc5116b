//! Versions of objects, which s3s-fs lacks. It keeps the newest version as a file, and this module remembers all of them.

use std::{
    collections::BTreeMap,
    fmt::Write,
    fs,
    path::{Path, PathBuf},
};

use hyper::{HeaderMap, Method, Request, Response, StatusCode, body::Incoming, http::response::Parts};

use super::{Body, whole};

/// How a server answers a request for versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VersionList {
    /// With 501.
    #[default]
    NotImplemented,
    /// With all of them, one on each page.
    Whole,
    /// With none.
    Empty,
    /// As Google Cloud Storage: with generations in a `ListBucketResult`. No answer names a version's id or a delete marker.
    Generations,
}

struct Version {
    /// 0 for what was written before versions were kept.
    number: u64,
    /// None for a delete marker.
    bytes: Option<Vec<u8>>,
}

impl Version {
    fn id(&self) -> String {
        if self.number == 0 { "null".into() } else { self.number.to_string() }
    }
}

#[derive(Default)]
pub struct Versions {
    pub are_kept: bool,
    pub list: VersionList,
    /// By the path of their file, the oldest first. Without versioning no bytes are copied.
    objects: BTreeMap<PathBuf, Vec<Version>>,
    last: u64,
}

impl Versions {
    pub fn holds(&self, path: &Path) -> bool {
        path.exists() || self.objects.get(path).is_some_and(|all| all.iter().any(|one| one.bytes.is_some()))
    }

    /// The answer to a request that s3s-fs does not get to see.
    pub fn answer(&mut self, request: &Request<Incoming>, path: &Path) -> Option<Response<Body>> {
        let query = request.uri().query().unwrap_or_default();
        let query: BTreeMap<_, _> = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        match *request.method() {
            Method::GET if query.contains_key("versions") && self.list != VersionList::NotImplemented => {
                Some(Response::new(whole(self.listing(path, &query).into())))
            }
            Method::DELETE if self.are_kept => {
                let mut answer = Response::new(whole("".into()));
                *answer.status_mut() = StatusCode::NO_CONTENT;
                let id = query.get("versionId");
                self.delete(path, id.map(String::as_str));
                if id.is_none() {
                    self.name_newest(path, answer.headers_mut());
                }
                Some(answer)
            }
            Method::PUT if self.are_kept => {
                self.adopt(path);
                None
            }
            _ => None,
        }
    }

    /// Takes note of what s3s-fs has done, and adds the version to its answer.
    pub fn follow(&mut self, method: &Method, path: &Path, answer: &mut Parts) {
        if *method == Method::PUT && answer.status.is_success() {
            let bytes = if self.are_kept { fs::read(path).unwrap() } else { Vec::new() };
            self.add(path, Some(bytes));
        } else if *method == Method::DELETE {
            self.objects.remove(path);
        }
        self.name_newest(path, &mut answer.headers);
    }

    /// Copies the bytes of an object that is older than the versioning.
    fn adopt(&mut self, path: &Path) {
        if let Some([only]) = self.objects.get_mut(path).map(Vec::as_mut_slice)
            && only.number == 0
        {
            only.bytes = fs::read(path).ok();
        }
    }

    fn add(&mut self, path: &Path, bytes: Option<Vec<u8>>) {
        let all = self.objects.entry(path.into()).or_default();
        if self.are_kept {
            self.last += 1;
        } else {
            all.clear();
        }
        all.push(Version { number: self.last, bytes });
    }

    pub fn delete(&mut self, path: &Path, id: Option<&str>) {
        self.adopt(path);
        match id {
            Some(id) => self.objects.entry(path.into()).or_default().retain(|version| version.id() != id),
            None => self.add(path, None),
        }
        self.show_newest(path);
    }

    pub fn delete_all_but_markers(&mut self, path: &Path) {
        self.objects.entry(path.into()).or_default().retain(|version| version.bytes.is_none());
        self.show_newest(path);
    }

    fn show_newest(&self, path: &Path) {
        match self.objects[path].last().and_then(|newest| newest.bytes.as_ref()) {
            Some(bytes) => fs::write(path, bytes).unwrap(),
            None if path.exists() => fs::remove_file(path).unwrap(),
            None => {}
        }
    }

    fn name_newest(&self, path: &Path, headers: &mut HeaderMap) {
        let newest = self.objects.get(path).and_then(|all| all.last());
        if let Some(newest) =
            newest.filter(|newest| newest.number > 0 && self.list != VersionList::Generations)
        {
            headers.insert("x-amz-version-id", newest.number.into());
            if newest.bytes.is_none() {
                headers.insert("x-amz-delete-marker", "true".parse().unwrap());
            }
        }
    }

    fn listing(&self, bucket: &Path, query: &BTreeMap<String, String>) -> String {
        let mut found = Vec::new();
        for (path, all) in &self.objects {
            let Some(key) = path.strip_prefix(bucket).ok().and_then(Path::to_str) else { continue };
            if key.starts_with(&query["prefix"]) {
                found.extend(all.iter().rev().map(|version| (key, version)));
            }
        }
        let mut xml = String::new();
        if self.list == VersionList::Generations {
            for (key, Version { number, .. }) in found.iter().filter(|(_, version)| version.bytes.is_some()) {
                write!(xml, "<Version><Key>{key}</Key><Generation>{number}</Generation></Version>").unwrap();
            }
            return format!("<ListBucketResult><IsTruncated>false</IsTruncated>{xml}</ListBucketResult>");
        }
        let after = query.get("key-marker").zip(query.get("version-id-marker"));
        let at = after.map_or(0, |(last, id)| {
            1 + found.iter().position(|(key, version)| *key == last.as_str() && version.id() == *id).unwrap()
        });
        if let Some((key, version)) = found.get(at).filter(|_| self.list == VersionList::Whole) {
            let (tag, id) = (if version.bytes.is_some() { "Version" } else { "DeleteMarker" }, version.id());
            xml = format!(
                "<IsTruncated>{}</IsTruncated><NextKeyMarker>{key}</NextKeyMarker><NextVersionIdMarker>{id}\
                 </NextVersionIdMarker><{tag}><Key>{key}</Key><VersionId>{id}</VersionId></{tag}>",
                at + 1 < found.len()
            );
        }
        format!("<ListVersionsResult>{xml}</ListVersionsResult>")
    }
}
