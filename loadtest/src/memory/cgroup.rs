//! A memory cgroup without swap, below that of this process.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The cgroup is removed when this is dropped, so its processes must have ended by then.
#[derive(Debug)]
pub(super) struct MemoryCgroup {
    path: PathBuf,
    /// The name of the file with the limit.
    limit_file: &'static str,
}

impl MemoryCgroup {
    /// Fails without the permission, and under cgroup v2 also if the parent does not delegate its memory controller.
    pub(super) fn create(name: &str, limit_bytes: u64) -> io::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = |key: &str| groups.lines().find_map(|line| Some(line.split_once(key)?.1));
        let name = format!("varve-{}-{name}", std::process::id());
        let v1 = own(":memory:/").map(|own| Path::new("/sys/fs/cgroup/memory").join(own));
        let limit_file = if v1.is_some() { "memory.limit_in_bytes" } else { "memory.max" };
        let swap_file = if v1.is_some() { "memory.swappiness" } else { "memory.swap.max" };
        let v2 = || Path::new("/sys/fs/cgroup").join(own("0::/").unwrap_or_default());
        let path = v1.unwrap_or_else(v2).join(name);
        fs::create_dir(&path)?;
        let cgroup = Self { path, limit_file };
        cgroup.write(swap_file, 0)?;
        cgroup.set_limit(limit_bytes)?;
        Ok(cgroup)
    }

    pub(super) fn set_limit(&self, bytes: u64) -> io::Result<()> {
        self.write(self.limit_file, bytes)
    }

    fn write(&self, file: &str, value: u64) -> io::Result<()> {
        // A plain directory would take a new file.
        let mut file = fs::File::options().write(true).open(self.path.join(file))?;
        io::Write::write_all(&mut file, value.to_string().as_bytes())
    }

    /// The file to which a process writes its ID to enter.
    pub(super) fn processes(&self) -> PathBuf {
        self.path.join("cgroup.procs")
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // An empty cgroup that stays behind limits nothing.
        fs::remove_dir(&self.path).ok();
    }
}
