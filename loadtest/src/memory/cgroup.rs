//! A memory cgroup without swap, below that of this process.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The cgroup is removed when this is dropped, so its processes must have ended by then.
#[derive(Debug)]
pub(super) struct MemoryCgroup(PathBuf);

impl MemoryCgroup {
    /// Fails without the permission, and under cgroup v2 also if the parent does not delegate its memory controller.
    pub(super) fn create(name: &str, limit_bytes: u64) -> io::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = |key: &str| groups.lines().find_map(|line| Some(line.split_once(key)?.1));
        let limit = limit_bytes.to_string();
        let (parent, settings) = match own(":memory:/") {
            Some(own) => (
                Path::new("/sys/fs/cgroup/memory").join(own),
                [("memory.limit_in_bytes", &*limit), ("memory.swappiness", "0")],
            ),
            None => (
                Path::new("/sys/fs/cgroup").join(own("0::/").unwrap_or_default()),
                [("memory.max", &*limit), ("memory.swap.max", "0")],
            ),
        };
        let path = parent.join(format!("varve-{}-{name}", std::process::id()));
        fs::create_dir(&path)?;
        let cgroup = Self(path);
        for (file, value) in settings {
            // A plain directory would take a new file.
            let mut file = fs::File::options().write(true).open(cgroup.0.join(file))?;
            io::Write::write_all(&mut file, value.as_bytes())?;
        }
        Ok(cgroup)
    }

    /// The file to which a process writes its ID to enter.
    pub(super) fn processes(&self) -> PathBuf {
        self.0.join("cgroup.procs")
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // An empty cgroup that stays behind limits nothing.
        fs::remove_dir(&self.0).ok();
    }
}
