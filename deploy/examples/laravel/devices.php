<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Your devices</title>
<h1>Your devices</h1>
<form method="post">
  <input type="hidden" name="_token" value="<?= e($session->token()) ?>">
  <ul>
    <?php foreach ($devices as $device) : ?>
    <li>
      <strong><?= e(pairs($device['labels'])['browser'] ?? 'Unknown browser') ?></strong>
      <p>Logged in <?= gmdate('Y-m-d H:i', intdiv($device['created'], 1000)) ?>, last used <?= gmdate('Y-m-d H:i', intdiv($device['last_used'], 1000)) ?> UTC, region <?= e($device['region']) ?></p>
      <?php if ($device['current']) : ?>
      <p>This device</p>
      <?php else : ?>
      <p><button name="end" value="<?= e($device['handle']) ?>">Log out</button></p>
      <?php endif ?>
    </li>
    <?php endforeach ?>
  </ul>
  <button name="end" value="others">Log out the other devices</button>
  <button name="end" value="all">Log out everywhere</button>
</form>
</html>
