# Process 1 of a machine, in new namespaces: bash boot.sh ROOT HOSTNAME [READ_ONLY_DIRECTORY ...]
# It prints a line when sshd listens, and ends with its standard input.
set -eu
[ $$ = 1 ]
root=$1
hostname "$2"
shift 2

mount --bind "$root" "$root"
cd "$root"
mount --bind -o ro /usr usr
mount --bind local usr/local
for directory; do
    mount --mkdir --bind -o ro "$directory" ".$directory"
done
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev
mount --mkdir -t tmpfs tmpfs dev/shm
mount --mkdir -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount --lazy /mnt

pwconv
useradd --system sshd
useradd --shell /bin/bash --password '*' deploy
chown -R deploy: ~deploy
/usr/sbin/sshd -E /var/log/sshd
echo booted
cat >/dev/null
exit # without it, bash may become cat, which reaps no orphans
